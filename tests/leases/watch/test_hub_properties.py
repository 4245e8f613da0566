"""Property tests: views converge to the store and report only real changes."""

import attrs
import trio
import trio.testing
from hypothesis import given, settings, strategies as st

from leases import Changed, HubSettings, KeyValue, PrefixView, Removed, Resynced
from tests._scale import scaled
from tests.leases._simulated_processes import SimulatedProcess, simulated_process

KEYS = st.sampled_from(["p/a", "p/b", "p/c", "q/x"])
STEP = st.one_of(
    st.tuples(st.just("put"), KEYS),
    st.tuples(st.just("put"), KEYS),
    st.tuples(st.just("delete"), KEYS),
    st.tuples(st.just("sleep"), st.sampled_from([0.0, 0.01, 0.3, 3.0, 20.0])),
    st.tuples(st.just("lose"), st.none()),
    st.tuples(st.just("partition"), st.sampled_from([0.01, 1.0, 30.0])),
    st.tuples(st.just("restart"), st.sampled_from([0.0, 2.0])),
    st.tuples(st.just("empty"), st.none()),
    st.tuples(st.just("compact"), st.none()),
    st.tuples(st.just("hang"), st.sampled_from(["status", "range", "watch", "receive"])),
    st.tuples(st.just("fail"), st.sampled_from(["status", "range", "watch"])),
)


@attrs.define
class StoreHistory:
    """The full history of every store, used as the test oracle."""

    cluster: str
    held: dict[str, KeyValue] = attrs.field(factory=dict[str, KeyValue])
    past: dict[tuple[str, str], dict[int, KeyValue | None]] = attrs.field(factory=dict)

    def put(self, key: str, value: bytes, revision: int) -> None:
        was = self.held.get(key)
        created, version = (revision, 1) if was is None else (was.create_revision, was.version + 1)
        self.held[key] = KeyValue(key, value, created, revision, version)
        self.past.setdefault((self.cluster, key), {})[revision] = self.held[key]

    def delete(self, key: str, revision: int) -> None:
        del self.held[key]
        self.past[self.cluster, key][revision] = None

    def anew(self, cluster: str) -> None:
        self.cluster = cluster
        self.held.clear()

    def at(self, cluster: str, key: str, revision: int) -> KeyValue | None:
        """Return a key's state at a revision."""
        item = None
        for at, held in self.past.get((cluster, key), {}).items():
            if at <= revision:
                item = held
        return item


@attrs.define
class Reader:
    """A reader that replays a view's events and checks each against the store history."""

    view: PrefixView
    truth: StoreHistory
    cluster: str
    replayed: dict[str, KeyValue]
    last: dict[str, int]
    marks: int = 0

    async def run(self, pace: float) -> None:
        async for change in self.view:
            self.take(change)
            await trio.sleep(pace)

    def take(self, change: Changed | Removed | Resynced) -> None:
        if isinstance(change, Resynced):
            assert change.anew == (change.cluster != self.cluster)
            if change.anew:
                self.last.clear()
            for key, item in self.view.items.items():
                assert item.mod_revision >= self.last.get(key, 0)
            self.cluster = change.cluster
            self.replayed = dict(self.view.items)
            self.last = {key: item.mod_revision for key, item in self.replayed.items()} | {
                key: change.revision for key in self.last if key not in self.replayed
            }
            self.marks += 1
            return
        assert change.revision > self.last.get(change.key, 0)
        self.last[change.key] = change.revision
        if isinstance(change, Changed):
            assert self.truth.at(self.cluster, change.key, change.revision) == change.item
            self.replayed[change.key] = change.item
        else:
            assert self.truth.at(self.cluster, change.key, change.revision) is None
            del self.replayed[change.key]


async def apply(process: SimulatedProcess, truth: StoreHistory, step: tuple[str, object]) -> None:
    store, client = process.store, process.client
    match step:
        case ("put", str(key)):
            value = b"%d" % sum(map(len, truth.past.values()))
            truth.put(key, value, await store.put(key, value, lease=0))
        case ("delete", str(key)):
            if await store.delete(key):
                truth.delete(key, store.state().revision)
        case ("sleep", float(seconds)):
            await trio.sleep(seconds)
        case ("lose", _):
            client.lose_watches()
        case ("partition", float(seconds)):
            client.partition(lasting=seconds)
        case ("restart", float(seconds)):
            store.restart(down=seconds)
            await trio.sleep(seconds)
        case ("empty", _):
            store.restart(empty=True)
            truth.anew((await store.status()).cluster)
        case ("compact", _):
            if store.state().revision > max(store.state().compacted, 1):
                await store.compact(store.state().revision)
        case ("hang", str(operation)):
            client.faults.next(operation, "slow", delay=1000.0)  # type: ignore[arg-type]
        case ("fail", str(operation)):
            client.faults.next(operation, "error")  # type: ignore[arg-type]
        case _:
            raise AssertionError(step)


async def play(steps: list[tuple[str, object]], pace: float, size: int) -> None:
    async with simulated_process(HubSettings(queue=size, page=2, relist_every=40)) as process:
        truth = StoreHistory((await process.store.status()).cluster)
        for step in steps[: len(steps) // 4]:
            if step[0] in ("put", "delete"):
                await apply(process, truth, step)
        async with process.hub.view("p/") as view, trio.open_nursery() as nursery:
            items = dict(view.items)
            reader = Reader(view, truth, view.cluster, items, {key: item.mod_revision for key, item in items.items()})
            nursery.start_soon(reader.run, pace)
            for step in steps:
                await apply(process, truth, step)
            process.client.faults.clear()
            process.client.heal()
            await trio.sleep(60 + pace * len(steps) * 2)
            assert view.synced
            page = await process.store.range("p/")
            held = {item.key: item for item in page.items}
            assert held == {key: item for key, item in truth.held.items() if key.startswith("p/")}
            assert view.items == held
            assert reader.replayed == held
            assert view.cluster == reader.cluster == (await process.store.status()).cluster
            assert process.store.state().watches == 1
            nursery.cancel_scope.cancel()
        await trio.testing.wait_all_tasks_blocked()
        assert process.store.state().watches == 0


@settings(max_examples=scaled(30, 150), deadline=None)
@given(st.lists(STEP, max_size=40), st.sampled_from([0.0, 0.0, 0.5]), st.sampled_from([1, 3, 1000]))
def test_view_converges_and_reports_only_real_changes(steps: list[tuple[str, object]], pace: float, size: int) -> None:
    trio.run(play, steps, pace, size, clock=trio.testing.MockClock(autojump_threshold=0))
