"""`pause_on=` of `ChannelWorker` and `TubeWorker`. `test_outage.py` tries the rules with many more settings."""

import logging
from collections import Counter

import pytest
import trio
from prometheus_client import CollectorRegistry

from actors import ActorMetrics, Backoff, DoNotRetry
from actors.mq import ChannelWorker, SettingRefused, open_channels
from actors.tubes import TubeSettingsInvalid, TubeWorker

from .conftest import text_of


class Server:
    """A fake server that refuses every job during an outage, and a job that begins with "dead" at any time."""

    def __init__(self, is_up):
        self.is_up, self.refused, self.done = is_up, 0, {}
        self.running = self.peak = 0

    async def send(self, job):
        if not self.is_up or text_of(job).startswith("dead"):
            self.refused += 1
            raise ConnectionRefusedError("down")
        self.running += 1
        self.peak = max(self.peak, self.running)
        await trio.sleep(0.1)
        self.running -= 1
        self.done[text_of(job)] = trio.current_time()


def numbered(prefix, count):
    return [f"{prefix} {number}" for number in range(count)]


async def test_an_outage_of_15_minutes_costs_few_calls_and_no_job(queue, caplog):
    caplog.set_level(logging.INFO, "tenure.actors")
    server, jobs = Server(is_up=False), numbered("job", 220)
    await queue.put(*jobs)
    await queue.start(server.send, concurrency=6, max_deliveries=1, pause_on=OSError)
    await trio.sleep(900)
    server.is_up = True
    await trio.sleep(45)
    assert sorted(server.done) == sorted(jobs)
    assert server.refused <= 200
    assert server.peak == 6
    assert await queue.outcome() == (0, [])
    paused, resumed = (each.getMessage() for each in caplog.records if each.name == "tenure.actors")
    assert "has paused" in paused
    assert "ConnectionRefusedError: down" in paused
    assert "has resumed" in resumed


async def test_a_pause_that_closely_follows_another_is_logged_too(queue, caplog):
    caplog.set_level(logging.INFO, "tenure.actors")
    server = Server(is_up=False)
    await queue.put(*numbered("first", 5))
    await queue.start(server.send, pause_on=OSError)
    await trio.sleep(0.5)
    server.is_up = True
    await trio.sleep(10)
    server.is_up = False
    await queue.put(*numbered("second", 5))
    await trio.sleep(100)
    levels = [each.levelname for each in caplog.records if each.name == "tenure.actors"]
    assert levels == ["WARNING", "INFO", "WARNING"]


async def test_a_process_with_a_broken_network_leaves_the_jobs_to_the_others(queue):
    cut_off, server, jobs = Server(is_up=False), Server(is_up=True), numbered("job", 100)
    await queue.start(cut_off.send, concurrency=4, max_deliveries=1, pause_on=OSError)
    await queue.start(server.send, concurrency=4, max_deliveries=1, pause_on=OSError)
    await trio.sleep(1)
    for job in jobs:
        await queue.put(job)
    await trio.sleep(90)
    assert cut_off.refused >= 5
    assert sorted(server.done) == sorted(jobs)


async def test_100_jobs_for_a_dead_host_delay_a_healthy_one_by_under_ten_minutes(queue):
    server = Server(is_up=True)
    await queue.put(*numbered("dead", 100), "healthy", *numbered("dead too", 20))
    await queue.start(server.send, concurrency=3, pause_on=ConnectionError)
    with trio.fail_after(600):
        while not server.done:  # noqa: ASYNC110
            await trio.sleep(1)
    assert list(server.done) == ["healthy"]


async def test_a_job_that_keeps_failing_among_healthy_ones_is_given_up(queue):
    server = Server(is_up=True)
    await queue.put("dead")
    await queue.start(server.send, max_deliveries=2, pause_on=ConnectionError)
    for job in numbered("job", 30):
        await queue.put(job)
        await trio.sleep(0.4)
    assert await queue.outcome() == (0, ["dead"])
    assert (server.refused, len(server.done)) == (4, 30)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_paused_worker_stops_at_once_and_the_next_has_all_deliveries(queue):
    server, calls = Server(is_up=False), Counter()

    async def fail(job):
        calls[text_of(job)] += 1
        raise ValueError

    jobs = numbered("job", 8)
    await queue.put(*jobs)
    first = await queue.start(server.send, concurrency=3, max_deliveries=3, pause_on=OSError)
    await trio.sleep(100)
    with trio.fail_after(1):
        await first.shut_down()
    assert first.system.report.is_healthy()
    await queue.start(fail, max_deliveries=3, backoff=Backoff(1), pause_on=OSError)
    await trio.sleep(60)
    assert calls == dict.fromkeys(jobs, 3)
    assert await queue.outcome() == (0, jobs)


class Refused(ConnectionError, DoNotRetry):
    pass


@pytest.mark.actor_system(unread_failures=(OSError, ValueError))
@pytest.mark.parametrize(
    ("error", "is_excused"),
    [
        (ConnectionResetError(), True),
        (ExceptionGroup("", [KeyError(), ExceptionGroup("", [ConnectionError()])]), True),
        (ExceptionGroup("", [ConnectionError(), ValueError()]), False),
        (OSError(), False),
        (Refused(), False),
    ],
    ids=["subclass", "group", "mixed group", "base class", "DoNotRetry"],
)
async def test_which_errors_of_a_blocking_handler_are_excused(queue, error, is_excused):
    errors = [error]

    def handle(_job):
        if errors:
            raise errors.pop()

    await queue.put("job")
    process = await queue.start(handle, max_deliveries=1, pause_on=(ConnectionError, KeyError))
    await trio.sleep(5)
    assert await queue.outcome() == (0, [] if is_excused else ["job"])
    assert process.system.crashes == (0 if is_excused else 1)


async def test_the_gauge_and_the_tree_show_a_pause(queue):
    server, registry = Server(is_up=False), CollectorRegistry()
    process = await queue.start(server.send, pause_on=OSError)
    registry.register(ActorMetrics(process.system))

    def shown():
        (gauge,) = (each for each in registry.collect() if each.name == "tenure_actors_paused_workers")
        paused = [each.path for each in process.system.dump().actors if each.state == "paused"]
        assert paused == [each.labels["worker"] for each in gauge.samples if each.value]
        return [each.value for each in gauge.samples]

    await trio.sleep(1)
    assert shown() == [0]
    await queue.put("job")
    await trio.sleep(20)
    assert shown() == [1]
    server.is_up = True
    await trio.sleep(40)
    assert shown() == [0]
    await process.shut_down()
    assert not any(each.samples for each in registry.collect() if each.name == "tenure_actors_paused_workers")


@pytest.mark.parametrize("value", [None, "OSError", OSError(), [OSError], (OSError, int), KeyboardInterrupt, Refused])
async def test_an_invalid_value_is_refused(value):
    with pytest.raises(TubeSettingsInvalid, match="pause_on must be a subclass of Exception"):
        TubeWorker("127.0.0.1:1", "work", print, pause_on=value)
    async with open_channels("embedded:") as client:
        with pytest.raises(SettingRefused, match=r"pause_on.*a subclass of Exception"):
            ChannelWorker(client, "work", print, pause_on=value)
