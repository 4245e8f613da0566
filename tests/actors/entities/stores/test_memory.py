"""The memory store on a virtual clock and in simulations."""

import pytest
import trio
from trio.testing import MockClock

from actors.entities._stores._memory import MemoryEntityStore
from actors.entities._stores._open import open_entity_store
from actors.entities._stores._protocol import StoredReply
from actors.testing import run_simulation
from leases import OutcomeUnknown, StoreUnavailable
from tests.actors.entities.stores._data import ALICE, acquire, batch, put, read, write

pytestmark = pytest.mark.tenure_simulation(seeds=2)

POSTGRES = "postgresql://shop:secret@db/shop"


def test_replies_expire_on_a_clock_that_continues_across_runs():
    memory, request = MemoryEntityStore(), (*ALICE, b"request-1")

    async def remaining():
        async with open_entity_store(memory, 8) as store:
            await trio.sleep(40)
            return [round(reply.keep_for) for reply in (await store.load([], [request]))[1].values()]

    trio.run(write, memory, batch(replies={request: StoredReply("Get", b"", 100)}))
    assert [trio.run(remaining, clock=MockClock(autojump_threshold=0)) for _ in range(3)] == [[60], [20], []]


@pytest.mark.parametrize(
    ("url", "expected"), [(POSTGRES, [2, 3, 4]), ("sqlite:/data/shop.db", [2, 3, 2]), ("embedded:", [2, 2, 2])]
)
async def test_a_database_is_shared_and_a_file_belongs_to_its_host(simulation, url, expected):
    epochs = []

    async def main():
        epochs.append((await write(url, batch()))["Cart/0"])
        await trio.sleep_forever()

    host = await simulation.start_host("a", main)
    await trio.sleep(1)
    host.crash()
    await host.restart()
    await trio.sleep(1)
    await simulation.start_host("b", main)
    await trio.sleep(1)
    assert epochs == expected


async def test_outages_and_partitions(simulation):
    async with open_entity_store(POSTGRES, 8) as store:
        epochs = await acquire(store, ["Cart/0"])
        simulation.stop_store()
        with pytest.raises(StoreUnavailable, match="down"):
            await store.commit(epochs, put(b"rejected"))
        await write("sqlite:/data/shop.db", put(b"local"))
        simulation.start_store()
        simulation.partition(["test"], ["store"])
        with pytest.raises(OutcomeUnknown):
            await store.commit(epochs, put(b"lost"))
        with pytest.raises(StoreUnavailable):
            await store.commit(epochs, batch())
        simulation.heal()
        assert await read(store) is None


def test_timed_out_writes_apply_early_or_late_and_replay_exactly():
    runs = []

    async def main(simulation):
        async with open_entity_store(POSTGRES, 8) as store:
            epochs, was_early = await acquire(store, ["Cart/0"]), []
            for value in map(bytes, range(100)):
                simulation.lose_store_replies(1)
                with pytest.raises(OutcomeUnknown):
                    await store.commit(epochs, put(value))
                simulation.lose_store_replies(0)
                was_early.append(await read(store) == value)
                await trio.sleep(10)
                assert await read(store) == value
            assert set(was_early) == {False, True}
            runs.append((store.id, was_early, trio.current_time()))

    for _ in range(2):
        run_simulation(main, seeds=1)
    assert runs[0] == runs[1]
