"""At a signal, workers and schedules take no more work, and what is running still reaches the actors."""

import pytest

from tests._ports import free_port

from ._signals import output_after, service

pytestmark = pytest.mark.system

HANDLER = """
async def handler_for(system):
    writer = await system.spawn(Writer)

    async def handle(row):
        say("running", row)
        await outlast_the_signal(system)
        await writer.send(Writer.add(row))

    return handle
"""

CHANNEL = """
import math
from actors.mq import ChannelWorker, open_channels

async def main(system):
    client = await system.enter(open_channels("sqlite:queue.db"))
    if sys.argv[1] == "first":
        async with client.producer("rows", retention=math.inf) as rows:
            for row in (b"0", b"1", b"2"):
                await rows.put(row)
    handle = await handler_for(system)

    async def process(message):
        await handle(int(message.payload))

    worker = ChannelWorker(client, "rows", process, concurrency=1, retention=math.inf)
    await system.supervise(one_for_one(), Child(worker))
    await system.wait_stopped()
"""

TUBE = """
from pathlib import Path
from actors.tubes import TubeServer, TubeSettings, TubeWorker

async def main(system):
    address, handle = f"127.0.0.1:{sys.argv[2]}", await handler_for(system)

    async def process(job):
        await handle(int(job.body))

    Path("jobs").mkdir(exist_ok=True)
    await system.supervise(one_for_one(), Child(TubeServer, TubeSettings(directory=Path("jobs")), address))
    if sys.argv[1] == "first":
        async with await trio.open_tcp_stream("127.0.0.1", int(sys.argv[2])) as stream:
            for row in range(3):
                await stream.send_all(b"put 0 0 60 1\\r\\n%d\\r\\n" % row)
                assert (await stream.receive_some()).startswith(b"INSERTED")
    await system.supervise(one_for_one(), Child(TubeWorker(address, "default", process, concurrency=1)))
    await system.wait_stopped()
"""


@pytest.mark.parametrize("source", [CHANNEL, TUBE], ids=["channel", "tube"])
def test_running_job_is_finished_and_the_next_start_gets_the_next_job(tmp_path, source):
    for row, run in enumerate(["first", "second"]):
        with service(tmp_path, HANDLER + source, run, str(free_port())) as process:
            process.expect(f"running {row}")
            assert output_after(process) == [f"saved {row}"]


SCHEDULE = """
from actors.keepalive import as_leader
from actors.scheduled import ScheduledTask
from leases import open_leases
from lifecycle import FixedRate, Schedule

async def main(system):
    leases = await system.enter(open_leases("sqlite:locks.db"))
    handle = await handler_for(system)

    async def export():
        await handle(0)

    child = Child(ScheduledTask, Schedule("export", export, FixedRate(0.01)))
    await system.supervise(one_for_one(), as_leader(leases.claim("export"), child))
    await system.wait_stopped()
"""


def test_run_of_a_leaders_schedule_is_finished_and_no_other_begins(tmp_path):
    with service(tmp_path, HANDLER + SCHEDULE) as process:
        process.expect("running 0")
        assert output_after(process) == ["saved 0"]
