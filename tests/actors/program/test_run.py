"""`actors.run` returns only if its program is complete. The signals here are real, and sent to this process."""

import logging
import re
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta

import pytest
import trio

import actors
from actors import Actor, ActorStopped, Call, Child, SystemStopped, method, one_for_one
from lifecycle import AlreadyInTrio, ConfigInvalid, ContractViolation

from ._programs import interrupt, status_of


class Worker(Actor[Call["Worker"]]):
    @method
    async def work(self, seconds: float) -> float:
        await trio.sleep(seconds)
        return seconds

    @method
    async def send_signals(self, numbers: list[int], seconds: float) -> None:
        for number in numbers:
            signal.raise_signal(number)
            await self.context.system.stopping.wait()
        await trio.sleep(seconds)


@pytest.fixture
def unconfigured_logging(monkeypatch):
    """Return a function that removes pytest's handlers, which it adds after the fixtures."""
    monkeypatch.setattr(logging.getLogger(), "level", logging.WARNING)
    yield lambda: monkeypatch.setattr(logging.getLogger(), "handlers", [])
    monkeypatch.undo()
    logging.getLogger().setLevel(logging.getLogger().level)  # Clears the loggers' caches.


def test_a_healthy_run_returns_the_result_and_prints_nothing(capsys, unconfigured_logging):
    async def main(system, first, second):
        return await (await system.spawn(Worker)).ask(Worker.work(first)), second

    unconfigured_logging()
    assert [actors.run(main, 0, word) for word in "ab"] == [(0, "a"), (0, "b")]
    assert actors.run(main, 0, "c", service=True) is None
    assert capsys.readouterr() == ("", "")


@pytest.mark.parametrize("service", [False, True])
@pytest.mark.parametrize("is_interrupted", [False, True])
@pytest.mark.parametrize("kind", [KeyError, SystemExit])
def test_an_exception_of_main_propagates_without_a_report(capsys, unconfigured_logging, kind, is_interrupted, service):
    async def main(system):
        await system.pool(Worker, size=2)
        if is_interrupted:
            await interrupt(system)
        raise kind(7)

    unconfigured_logging()
    with pytest.raises(kind, match="7"):
        actors.run(main, service=service)
    assert "shutdown of" not in capsys.readouterr().err


@pytest.mark.parametrize("status", [0, None])
def test_sys_exit_with_success_lets_the_actors_finish(status):
    class Recorder(Actor[Call["Recorder"]]):
        @method
        async def record(self, number: int) -> None:
            await trio.sleep(0.001)
            recorded.append(number)

    async def main(system):
        recorder = await system.spawn(Recorder)
        for number in range(3):
            recorder.tell(Recorder.record(number))
        sys.exit(status)

    recorded = []
    with pytest.raises(SystemExit) as caught:
        actors.run(main)
    assert (caught.value.code, recorded) == (status, [0, 1, 2])


def test_sys_exit_with_success_does_not_hide_a_signal():
    async def main(system):
        await interrupt(system)
        sys.exit(0)

    assert status_of(main) == 143


def test_ctrl_c_is_answered_while_the_event_loop_is_blocked(capfd):
    async def main(system):
        signal.raise_signal(signal.SIGINT)
        while not errors:
            time.sleep(0.05)  # noqa: ASYNC251
            errors.extend(capfd.readouterr().err.splitlines())

    errors = []
    assert status_of(main) == "KeyboardInterrupt"
    assert re.fullmatch(r"Interrupted\. .* blocks the event loop: .*\. Press Ctrl-C again to exit\.", errors[0])


def test_the_failure_of_an_unsupervised_actor_propagates():
    async def main(system):
        (await system.spawn(Worker)).tell(Worker.work(-1))
        await system.wait_stopped()

    with pytest.RaisesGroup(ValueError):
        actors.run(main, service=True)


def test_a_refusal_outside_a_shutdown_propagates():
    async def main(system):
        worker = await system.spawn(Worker)
        await worker.stop()
        await worker.ask(Worker.work(0))

    with pytest.raises(ActorStopped):
        actors.run(main, service=True)


async def returns(system, supervision):
    return "complete"


async def waits(system, supervision):
    await trio.sleep_forever()


async def spawns(system, supervision):
    await system.spawn(Worker)


async def starts_a_child(system, supervision):
    await supervision.start(Child(Worker))


async def is_refused_beside_a_cancellation(system, supervision):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.sleep_forever)
        try:
            await trio.sleep_forever()
        except trio.Cancelled as cancelled:
            raise BaseExceptionGroup("both", [cancelled, SystemStopped("system")]) from None


async def catches_everything(system, supervision):
    with suppress(Exception):
        await system.wait_idle()


ENDINGS = returns, waits, spawns, starts_a_child, is_refused_beside_a_cancellation, catches_everything


@pytest.mark.parametrize("ending", ENDINGS)
def test_a_signal_interrupts_a_batch_and_ends_a_service_however_main_ends(ending):
    async def main(system):
        supervision = await system.supervise(one_for_one())
        await interrupt(system, number)
        return await ending(system, supervision)

    for number, expected in (signal.SIGTERM, 143), (signal.SIGINT, "KeyboardInterrupt"):  # noqa: B007 (main reads it)
        assert (status_of(main), status_of(main, service=True)) == (expected, 0)


@pytest.mark.parametrize("is_caught", [False, True])
def test_a_service_names_the_recipient_of_a_last_message_whose_refusal_main_does_not_catch(caplog, is_caught):
    async def main(system):
        worker = await system.spawn(Worker, name="worker")
        await interrupt(system, signal.SIGTERM)
        with suppress(ActorStopped if is_caught else ()):
            await worker.send(Worker.work(0))

    assert status_of(main, service=True) == 0
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert ["actor /worker did not take its message" in each for each in warnings] == ([] if is_caught else [True])


def test_a_signal_while_main_blocks_the_loop_counts():
    async def main(system):
        signal.raise_signal(signal.SIGTERM)

    assert status_of(main) == 143


def test_ctrl_c_says_what_it_waits_for_before_that_has_finished(capsys):
    async def main(system):
        worker = await system.spawn(Worker, name="worker")
        worker.tell(Worker.send_signals([signal.SIGINT], 0.01))
        await system.stopping.wait()
        printed.append(capsys.readouterr().err)

    printed = []
    assert status_of(main, shutdown_within=timedelta(seconds=45)) == "KeyboardInterrupt"
    line = r"Interrupted\. Waiting at most 45 s .*: /worker is handling .*send_signals.* Press Ctrl-C again .*\n"
    assert re.fullmatch(line, *printed)


@pytest.mark.parametrize(("service", "status"), [(False, "KeyboardInterrupt"), (True, 1)])
def test_a_second_ctrl_c_cancels_the_work(capsys, service, status):
    async def main(system):
        await (await system.spawn(Worker)).ask(Worker.send_signals([signal.SIGINT] * 2, 3600))

    assert status_of(main, service=service) == status
    assert "shutdown of system: NOT HEALTHY" in capsys.readouterr().err


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("service", [False, True])
def test_an_unhealthy_shutdown_prints_its_report_once_and_exits_with_1(capsys, unconfigured_logging, service):
    class Broken(Worker):
        async def stopping(self, reason):
            raise OSError("disk full")

    async def main(system):
        await system.supervise(one_for_one(), Child(Broken))
        return "complete"

    unconfigured_logging()
    assert status_of(main, service=service) == 1
    assert capsys.readouterr().err.count("shutdown of system: NOT HEALTHY") == 1


def test_a_stop_that_ends_main_early_fails_only_a_batch():
    async def main(system):
        system.drain()
        await system.wait_idle()

    assert "stopped before main() had returned" in status_of(main)
    assert status_of(main, service=True) == 0


def test_main_can_stop_the_system_and_still_return():
    async def main(system):
        (await system.spawn(Worker)).tell(Worker.work(0.01))
        system.drain()
        await system.wait_stopped()
        return "complete"

    assert actors.run(main) == "complete"


def test_warnings_are_shown_and_main_can_still_configure_logging(capsys, unconfigured_logging):
    async def main(system):
        log = logging.getLogger("script")
        log.info("hidden")
        log.warning("first")
        logging.basicConfig(level="INFO", format="own %(message)s")
        log.info("second")

    unconfigured_logging()
    actors.run(main)
    first, second, *_ = capsys.readouterr().err.splitlines()
    assert (first.endswith(" WARNING script: first"), second) == (True, "own second")
    assert (logging.lastResort.formatter, logging.lastResort.filters) == (None, [])


def test_mistaken_calls_say_what_to_do(caplog):
    async def main(system):
        actors.run(main)

    with pytest.raises(AlreadyInTrio, match="open_system"):
        actors.run(main)
    caplog.clear()
    with ThreadPoolExecutor() as threads, pytest.raises(ContractViolation, match="open_system"):
        threads.submit(actors.run, main).result()
    with pytest.raises(TypeError, match=r"Write actors\.run\(main, "):
        actors.run(main(None))
    with pytest.raises(ConfigInvalid, match="shutdown_within"):
        actors.run(main, shutdown_within=-1)
    assert caplog.text == ""
    with pytest.raises(TypeError, match="requires an async function"):
        actors.run(lambda system: None)


def test_a_main_function_without_a_parameter_is_told_to_take_the_system():
    async def main():
        pass

    with pytest.raises(TypeError, match=r"write `async def main\(system\)`"):
        actors.run(main)
