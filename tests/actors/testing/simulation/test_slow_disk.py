"""The opt-in fault `slow_disk`."""

from pathlib import Path

import pytest
import trio

from actors import Child, one_for_one, open_system
from actors.metadata_io import MetadataIo
from actors.testing import SimulationFailed, run_simulation
from lifecycle import LocalFiles, MetadataWriter, persist

FILE = Path("/data/offset")


def test_default_faults_of_a_seed_are_those_of_earlier_releases():
    async def test(simulation):
        await simulation.start_host("east", trio.sleep_forever)
        await simulation.inject_faults(60)

    (trace,) = run_simulation(test, seeds=[1])
    assert list(trace.faults.values()) == [
        "at 0.347 s: pause east for 12.8 s",
        "at 14.453 s: lost_replies for 1.2 s",
        "at 22.992 s: lost_replies for 1.7 s",
        "at 30.658 s: kill east for 0.2 s",
        "at 33.098 s: reset east",
        "at 38.720 s: partition store | east for 12.4 s",
        "at 38.737 s: pause east for 9.6 s",
        "at 56.434 s: latency for 3.6 s",
    ]


@pytest.mark.tenure_simulation(seeds=1)
@pytest.mark.parametrize("in_thread", [True, False])
async def test_slow_disk_delays_the_writes_of_its_hosts_until_it_is_repaired(simulation, in_thread):
    async def write(durations):
        while True:
            began = trio.current_time()
            if in_thread:
                await trio.to_thread.run_sync(persist, LocalFiles(), FILE, b"1")
            else:
                persist(LocalFiles(), FILE, b"1")
            durations.append(trio.current_time() - began)
            await trio.sleep(1)

    await simulation.start_host("east", write, east := [])
    await simulation.start_host("west", write, west := [])
    await simulation.inject_faults(5, kinds="slow_disk", hosts="east", interval=0.5)
    await trio.sleep(3)
    assert max(east) > 0.2
    assert max(east[-1], *west) < 0.02


@pytest.mark.system
def test_twenty_seeds_find_an_acknowledgment_before_the_write_is_durable():
    async def recorder(inbox, writer, acknowledged, is_correct):
        async for offset in inbox:
            receipt = writer.submit_next("offset", FILE, b"%d" % offset)
            if is_correct:
                await receipt.durable()
            await trio.sleep(0.02)  # An acknowledgment takes time too.
            acknowledged.append(offset)

    async def service(acknowledged, is_correct):
        async with open_system() as system:
            writer = MetadataWriter.of(system.service, "state")
            saved = await writer.load("offset", FILE)
            offset = int(saved.data) if saved else 0
            assert offset >= acknowledged[-1], "an acknowledged record is lost"
            children = await system.supervise(one_for_one(), Child(MetadataIo, writer))
            ref = await children.start(Child(recorder, writer, acknowledged, is_correct))
            while True:
                await trio.sleep(2)
                ref.tell(offset := offset + 1)

    def run(kinds, is_correct):
        async def test(simulation):
            await simulation.start_host("east", service, [0], is_correct)
            await simulation.inject_faults(60, kinds=kinds)

        run_simulation(test, seeds=20)

    run(["crash"], is_correct=False)
    run(["crash", "slow_disk"], is_correct=True)
    with pytest.raises(SimulationFailed, match=r"(?s)acknowledged record is lost.*slow_disk east"):
        run(["crash", "slow_disk"], is_correct=False)
