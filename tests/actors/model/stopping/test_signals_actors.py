"""A signal loses no message between ordinary actors, or else the exit status says so."""

import signal

import pytest

from ._signals import output_after, service

pytestmark = pytest.mark.system

PIPELINE = """
async def main(system):
    pool = await system.pool(Buffer, await system.spawn(Writer), size=2)
    for row in range(6):
        await pool.send(Buffer.add(row))
    say("ready")
    await system.wait_stopped()
"""


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=lambda number: number.name)
def test_backlog_of_a_pool_passes_through_its_hooks(tmp_path, number):
    with service(tmp_path, PIPELINE) as process:
        process.expect("ready")
        assert output_after(process, number) == ["saved 0 1 2 3 4 5"]


OUTSIDE = """
async def main(system):
    writer = await system.spawn(Writer)
    buffer = await system.spawn(Buffer, writer)
    buffer.tell(Buffer.add(0))
    say("ready")
    await system.stopping.wait()
    try:
        await writer.send(Writer.add(1))
    except ActorStopped:
        say("refused")
    writer.tell(Writer.add(2))
    if sys.argv[1] == "late":
        await buffer.wait_stopped()
        buffer.tell(Buffer.add(3))
    await system.wait_stopped()
"""


def test_outside_send_is_refused_and_outside_tell_is_handled(tmp_path):
    with service(tmp_path, OUTSIDE, "in time") as process:
        process.expect("ready")
        assert output_after(process) == ["refused", "saved 0 2"]


def test_outside_tell_to_a_stopped_actor_fails_the_exit(tmp_path):
    with service(tmp_path, OUTSIDE, "late") as process:
        process.expect("ready")
        process.signal(signal.SIGTERM)
        status, output, errors = process.finish()
    assert (status, output) == (1, "refused\nsaved 0 2\n")
    assert "a message from outside the actors was lost" in errors


STUCK = """
class Stuck(Actor[Call["Stuck"]]):
    @method
    async def hang(self) -> None:
        await outlast_the_signal(self.context.system)
        say("stuck")
        await trio.sleep_forever()

async def main(system):
    (await system.spawn(Writer)).tell(Writer.add(0))
    (await system.spawn(Stuck, name="stuck")).tell(Stuck.hang())
    say("ready")
    await system.wait_stopped()
"""


def test_stuck_handler_fails_the_exit_but_leaves_time_for_other_hooks(tmp_path):
    with service(tmp_path, STUCK, ending="actors.run(main, service=True, shutdown_within=3)") as process:
        process.expect("ready")
        process.signal(signal.SIGTERM)
        status, output, errors = process.finish()
    assert (status, output) == (1, "stuck\nsaved 0\n")
    assert "/stuck" in errors


def test_second_signal_ends_the_wait_for_work(tmp_path):
    with service(tmp_path, STUCK, ending="actors.run(main, service=True, shutdown_within=3600)") as process:
        process.expect("ready")
        process.signal(signal.SIGTERM)
        process.expect("stuck")
        process.signal(signal.SIGINT)
        status, _, errors = process.finish()
    assert status == 1, errors
