"""The embedded engine against a model that keeps a whole copy of the state for every revision."""

from collections.abc import Sequence
from random import Random

import attrs
import pytest
from hypothesis import event, given, settings, strategies as st
from msgspec.structs import replace

from leases import (
    Action,
    Answer,
    Change,
    Changed,
    Compacted,
    Compare,
    Delete,
    DeletePrefix,
    Get,
    KeyValue,
    LeaseNotFound,
    List,
    Page,
    Put,
    Removed,
    RevisionNotReached,
    StoreFull,
)
from leases._store._lease_table import LeaseTable
from leases.memory import Retention
from leases.memory._cursor import WatchCursor
from leases.memory._engine import Engine
from leases.memory._keyspace import KeyIndex
from tests._scale import scaled

KEYS = ("a", "a/1", "a/2", "a/\U0010ffff", "ab", "b", "é", "\uffff", "\U00010000")
PREFIXES = ("", "a", "a/", "a/\U0010ffff", "b", "c", "\U0010ffff")
LEASES = (11, 12, 13)


def engine(*, retention: Retention | None = None, quota: int = 1 << 30) -> Engine:
    return Engine("memory", random=Random(1), retention=retention or Retention(), quota=quota)


@attrs.define
class Lease:
    ttl: int
    expires: float


class Model:
    """A minimal model of etcd semantics."""

    def __init__(self) -> None:
        self.states: dict[int, dict[str, KeyValue]] = {1: {}}
        self.leases: dict[int, Lease] = {}
        self.revision = 1
        self.compacted = 0

    @property
    def now(self) -> dict[str, KeyValue]:
        return self.states[self.revision]

    def change(self, state: dict[str, KeyValue]) -> None:
        if state != self.now:
            self.revision += 1
            self.states[self.revision] = state

    def end(self, lease_id: int) -> None:
        del self.leases[lease_id]
        self.change({key: item for key, item in self.now.items() if item.lease != lease_id})

    def advance(self, time: float) -> None:
        for lease_id, lease in sorted(self.leases.items(), key=lambda pair: (pair[1].expires, pair[0])):
            if lease.expires <= time:
                self.end(lease_id)

    def holds(self, compare: Compare) -> bool:
        item = self.now.get(compare.key)
        if compare.field == "value" and item is None:
            return False
        found = getattr(item, compare.field) if item else 0
        return {
            "=": found == compare.operand,
            "!=": found != compare.operand,
            "<": found < compare.operand,
            ">": found > compare.operand,
        }[compare.relation]

    def transact(self, actions: Sequence[Action]) -> tuple[Answer, ...]:
        for action in actions:
            if isinstance(action, Put) and action.lease and action.lease not in self.leases:
                raise LeaseNotFound("memory", action.lease)
        answers: list[Answer]
        state, answers, revision = dict(self.now), [], self.revision + 1
        for action in actions:
            match action:
                case Put(key, value, lease=lease):
                    was = state.get(key)
                    created, version = (was.create_revision, was.version + 1) if was else (revision, 1)
                    state[key] = KeyValue(key, value, created, revision, version, lease)
                    answers.append(None)
                case Delete(key):
                    answers.append(int(state.pop(key, None) is not None))
                case DeletePrefix(prefix):
                    gone = [key for key in state if key.startswith(prefix)]
                    for key in gone:
                        del state[key]
                    answers.append(len(gone))
                case Get(key):
                    answers.append(state.get(key))
                case List(prefix, limit, keys_only):
                    shown = revision if state != self.now else self.revision
                    answers.append(page(state, prefix, limit=limit, keys_only=keys_only, revision=shown))
        self.change(state)
        return tuple(answers)


def page(
    state: dict[str, KeyValue], prefix: str, *, limit: int = 0, after: str = "", keys_only: bool = False, revision: int
) -> Page:
    names = sorted((key for key in state if key.startswith(prefix)), key=str.encode)
    rest = [name for name in names if name.encode() > after.encode()]
    taken = rest[:limit] if limit else rest
    items = [replace(state[name], value=b"") if keys_only else state[name] for name in taken]
    return Page(tuple(items), len(taken) < len(rest), len(names), revision)


keys = st.sampled_from(KEYS)
prefixes = st.sampled_from(PREFIXES)
values = st.sampled_from((b"", b"1", b"22"))
leases = st.sampled_from((0, *LEASES))
relations = st.sampled_from(("=", "!=", "<", ">"))
compares = st.one_of(
    st.builds(
        Compare, keys, st.sampled_from(("create_revision", "mod_revision", "version")), relations, st.integers(0, 9)
    ),
    st.builds(Compare, keys, st.just("lease"), relations, leases),
    st.builds(Compare, keys, st.just("value"), relations, values),
)
reads = st.one_of(st.builds(Get, keys), st.builds(List, prefixes, limit=st.integers(0, 3), keys_only=st.booleans()))
deletes = st.one_of(st.builds(Delete, keys), st.builds(DeletePrefix, prefixes.filter(bool)))
puts = st.lists(st.builds(Put, keys, values, lease=leases), max_size=3, unique_by=lambda put: put.key)
branches = st.one_of(
    st.tuples(puts, st.lists(reads, max_size=2)).map(lambda parts: (*parts[0], *parts[1])),
    st.lists(st.one_of(deletes, reads), max_size=3).map(tuple),
)
steps = st.one_of(
    st.tuples(st.just("transact"), st.lists(compares, max_size=2).map(tuple), branches, branches),
    st.tuples(st.just("transact"), st.just(()), branches, st.just(())),
    st.tuples(st.just("grant"), st.sampled_from(LEASES), st.integers(1, 9)),
    st.tuples(st.just("revoke"), st.sampled_from(LEASES)),
    st.tuples(st.just("keep_alive"), st.sets(st.sampled_from(LEASES))),
    st.tuples(st.just("wait"), st.sampled_from((0.0, 0.5, 1.0, 3.0, 8.0))),
    st.tuples(
        st.just("start"),
    ),
    st.tuples(st.just("compact"), st.integers(0, 4)),
    st.tuples(st.just("watch"), prefixes, st.integers(0, 5)),
    st.tuples(st.just("read"), st.integers(0, 3)),
)


class Run:
    """One engine and one model, taken through the same steps."""

    def __init__(self) -> None:
        self.engine = engine()
        self.model = Model()
        self.time = 100.0
        self.cursors: list[tuple[WatchCursor, str, int, list[Change]]] = []

    def step(self, step: tuple[object, ...]) -> None:
        getattr(self, step[0])(*step[1:])  # type: ignore[call-overload]
        assert self.engine.revision == self.model.revision
        assert self.engine.page("", limit=0, after="", keys_only=False, revision=0) == page(
            self.model.now, "", revision=self.model.revision
        )

    def transact(self, compares: tuple[Compare, ...], then: tuple[Action, ...], otherwise: tuple[Action, ...]) -> None:
        held = all(map(self.model.holds, compares))
        try:
            expected = self.model.transact(then if held else otherwise)
        except LeaseNotFound as error:
            with pytest.raises(LeaseNotFound) as caught:
                self.engine.transact("transact", compares, then, otherwise)
            assert caught.value.lease_id == error.lease_id
        else:
            result = self.engine.transact("transact", compares, then, otherwise)
            assert (result.succeeded, result.revision, result.answers) == (held, self.model.revision, expected)

    def grant(self, lease_id: int, ttl: int) -> None:
        if lease_id not in self.model.leases:
            self.model.leases[lease_id] = Lease(ttl, self.time + ttl)
            self.engine.grant(ttl, lease_id, self.time)

    def revoke(self, lease_id: int) -> None:
        if lease_id in self.model.leases:
            self.model.end(lease_id)
            self.engine.revoke(lease_id)
        else:
            with pytest.raises(LeaseNotFound):
                self.engine.revoke(lease_id)

    def keep_alive(self, lease_ids: set[int]) -> None:
        leases = {lease_id: self.model.leases.get(lease_id) for lease_id in lease_ids}
        for lease in filter(None, leases.values()):
            lease.expires = self.time + lease.ttl
        answer = {lease_id: lease.ttl if lease else 0 for lease_id, lease in leases.items()}
        assert self.engine.keep_alive(lease_ids, self.time) == answer

    def wait(self, span: float) -> None:
        ends = [lease.expires for lease in self.model.leases.values()]
        assert self.engine.leases.next_expiry() == min(ends, default=float("inf"))
        self.time += span
        self.model.advance(self.time)
        self.engine.advance(self.time)
        for lease_id, lease in self.model.leases.items():
            info = self.engine.time_to_live(lease_id, self.time, keys=True)
            bound = sorted(key for key, item in self.model.now.items() if item.lease == lease_id)
            assert (info.ttl, info.remaining, info.keys) == (lease.ttl, lease.expires - self.time, tuple(bound))
        assert sorted(lease.id for lease in self.engine.leases) == sorted(self.model.leases)

    def start(self) -> None:
        self.engine.leases.renew_all(self.time)
        for lease in self.model.leases.values():
            lease.expires = self.time + lease.ttl

    def compact(self, back: int) -> None:
        revision = self.model.revision - back
        if self.model.compacted < revision:
            self.engine.compact(revision)
            self.model.compacted = revision
        else:
            with pytest.raises(Compacted):
                self.engine.compact(revision)

    def watch(self, prefix: str, back: int) -> None:
        after = max(self.model.revision - back, self.model.compacted - 1, 0)
        self.cursors.append((self.engine.watch(prefix, after, lambda: None), prefix, after, []))

    def read(self, number: int) -> None:
        for cursor, _, _, seen in self.cursors[number : number + 1]:
            if cursor.compacted:
                with pytest.raises(Compacted):
                    cursor.read()
            elif batch := cursor.read():
                assert batch.revision == batch.changes[-1].revision
                seen += batch.changes

    # -- final checks

    def check_past(self) -> None:
        for revision, state in self.model.states.items():
            if revision < self.model.compacted:
                with pytest.raises(Compacted):
                    self.engine.get("a", revision)
                with pytest.raises(Compacted):
                    self.engine.page("", limit=0, after="", keys_only=False, revision=revision)
                continue
            for key in KEYS:
                assert self.engine.get(key, revision) == state.get(key)
            for prefix in PREFIXES:
                for limit, after in ((0, ""), (1, ""), (2, "a/1"), (3, "\U0010ffff")):
                    expected = page(state, prefix, limit=limit, after=after, revision=revision)
                    assert expected == self.engine.page(
                        prefix, limit=limit, after=after, keys_only=False, revision=revision
                    )
        with pytest.raises(RevisionNotReached):
            self.engine.get("a", self.model.revision + 1)

    def check_watches(self) -> None:
        for number, (cursor, prefix, after, seen) in enumerate(self.cursors):
            if not cursor.compacted:
                self.read(number)
                self.check_changes(prefix, after, seen)
        for after in range(self.model.revision + 1):
            if after + 1 < self.model.compacted:
                with pytest.raises(Compacted):
                    self.engine.watch("", after, lambda: None)
                continue
            for prefix in PREFIXES:
                batch = self.engine.watch(prefix, after, lambda: None).read()
                self.check_changes(prefix, after, list(batch.changes) if batch else [])

    def check_changes(self, prefix: str, after: int, changes: list[Change]) -> None:
        expected: list[Change] = []
        for revision in range(after + 1, self.model.revision + 1):
            before, now = self.model.states.get(revision - 1, {}), self.model.states[revision]
            expected += [Changed(item) for key, item in now.items() if before.get(key) != item]
            expected += [Removed(key, revision) for key in before if key not in now]
        expected = [change for change in expected if change.key.startswith(prefix)]
        assert [change.revision for change in changes] == sorted(change.revision for change in changes)
        assert sorted(map(repr, changes)) == sorted(map(repr, expected))


@settings(max_examples=scaled(30, 150))
@given(st.lists(steps, max_size=40))
def test_engine_matches_the_model(script: list[tuple[object, ...]]) -> None:
    run = Run()
    for step in script:
        run.step(step)
    event(f"revisions: {run.model.revision // 10 * 10}+")
    run.check_past()
    run.check_watches()


# -- history retention


def put(engine: Engine, key: str, value: bytes = b"", lease: int = 0) -> int:
    return engine.transact("put", (), (Put(key, value, lease=lease),), ()).revision


@given(kept=st.integers(1, 30), writes=st.lists(st.tuples(keys, st.booleans()), max_size=120))
def test_history_is_bounded_and_consistent(kept: int, writes: list[tuple[str, bool]]) -> None:
    store, states = engine(retention=Retention(revisions=kept)), {1: dict[str, KeyValue]()}
    for key, written in writes:
        action = Put(key, b"", lease=0) if written else Delete(key)
        revision = store.transact("transact", (), (action,), ()).revision
        states[revision] = {
            item.key: item for item in store.page("", limit=0, after="", keys_only=False, revision=0).items
        }
    last = store.revision
    assert store.keyspace.compacted <= max(last - kept + 1, 0)  # at least `kept` revisions are readable
    assert last - store.keyspace.compacted <= kept + kept // 8 + 1 or not store.keyspace.compacted  # with little excess
    for revision in range(max(store.keyspace.compacted, 1), last + 1):
        shown = store.page("", limit=0, after="", keys_only=False, revision=revision)
        assert {item.key: item for item in shown.items} == states[revision]
    if store.keyspace.compacted:
        with pytest.raises(Compacted) as caught:
            store.get("a", store.keyspace.compacted - 1)
        assert caught.value.oldest == store.keyspace.compacted


def test_old_versions_respect_the_size_limit() -> None:
    store = engine(retention=Retention(size=10_000))
    sizes = []
    for _ in range(200):
        put(store, "key", b"x" * 997)
        put(store, "other", b"")
        sizes.append(store.keyspace.size)
    assert max(sizes) <= 10_000 + 2 * 1000 + 5
    assert store.revision - store.keyspace.compacted > 10  # compaction does not run on every write


def test_compaction_removes_a_deleted_keys_history() -> None:
    store = engine()
    for number in range(100):
        put(store, f"key/{number}", b"value")
    store.transact("delete", (), (DeletePrefix("key/"),), ())
    assert (len(store.keyspace.items), store.keyspace.size) == (0, sum(len(f"key/{n}value") for n in range(100)))
    store.compact(store.revision)
    assert store.keyspace.size == 0
    assert store.page("", limit=0, after="", keys_only=False, revision=0).items == ()


def test_keys_that_come_and_go_leave_nothing_behind() -> None:
    store = engine(retention=Retention(revisions=100))
    for number in range(1000):
        put(store, f"key/{number}", b"value")
        store.transact("delete", (), (Delete(f"key/{number}"),), ())
    kept = 100 + 100 // 8 + 1
    assert len(store.keyspace._history._versions) <= kept
    assert len(store.keyspace._log) <= kept
    store.compact(store.revision)
    assert len(store.keyspace._history._versions) == 0


@given(st.lists(st.tuples(st.sampled_from(["add", "remove", "look"]), st.integers(0, 199)), max_size=300))
def test_key_index_is_sorted_on_read(steps: list[tuple[str, int]]) -> None:
    names, there = KeyIndex(), set[str]()
    for number in range(0, 200, 2):
        names.add(f"{number}")
        there.add(f"{number}")
    for step, number in steps:
        name = f"{number}"
        if step == "look":
            assert names.under(name[0]) == sorted(each for each in there if each.startswith(name[0]))
        elif (step == "add") != (name in there):
            getattr(names, step)(name)
            there ^= {name}
    assert names.sorted() == sorted(there)


def test_a_watch_can_begin_at_the_compacted_revision_and_not_before() -> None:
    store = engine()
    put(store, "a")
    gone = store.transact("delete", (), (Delete("a"),), ()).revision
    put(store, "b")
    store.compact(gone)
    batch = store.watch("", gone - 1, lambda: None).read()
    assert batch is not None
    assert batch.changes[0] == Removed("a", gone)  # etcd loses this event (etcd #18089, #19179)
    with pytest.raises(Compacted):
        store.watch("", gone - 2, lambda: None)


def test_compaction_breaks_only_lagging_watches() -> None:
    store = engine()
    waiting, lagging = store.watch("quiet", 1, lambda: None), store.watch("a", 1, lambda: None)
    for _ in range(3):
        put(store, "a")
    store.compact(store.revision)
    at = put(store, "quiet")
    batch = waiting.read()
    assert batch is not None
    assert [change.revision for change in batch.changes] == [at]
    with pytest.raises(Compacted) as caught:
        lagging.read()
    assert caught.value.revision == 2


def test_a_batch_is_bounded_and_never_divides_a_revision() -> None:
    store = engine()
    cursor = store.watch("", 1, lambda: None)
    for start in range(0, 3000, 100):
        store.transact("transact", (), tuple(Put(f"{n}", b"", lease=0) for n in range(start, start + 100)), ())
    batches = []
    while batch := cursor.read():
        batches.append(batch)
    assert [len(batch.changes) for batch in batches] == [1000, 1000, 1000]
    assert [batch.revision for batch in batches] == [11, 21, 31]


def test_watch_wakes_once_for_unread_changes() -> None:
    store, woken = engine(), list[int]()
    cursor = store.watch("a", 1, lambda: woken.append(store.revision))
    put(store, "b")
    put(store, "a")
    put(store, "a/1")
    assert woken == [3]
    assert cursor.read() is not None
    assert cursor.read() is None
    put(store, "a")
    assert woken == [3, 5]
    store.unwatch(cursor)
    cursor.read()
    put(store, "a")
    assert woken == [3, 5]


# -- the quota


def test_full_store_rejects_writes_until_space_is_freed() -> None:
    store = engine(quota=1000)
    store.grant(5, 7, 0.0)
    put(store, "a", b"x" * 900)
    before = store.revision
    with pytest.raises(StoreFull):
        put(store, "b", b"x" * 100)
    with pytest.raises(StoreFull):
        store.grant(5, 0, 0.0)
    with pytest.raises(StoreFull):
        put(store, "c")
    assert store.revision == before
    assert store.keep_alive([7], 1.0) == {7: 5.0}
    store.transact("delete", (), (Delete("a"),), ())
    put(store, "c")
    store.grant(5, 0, 0.0)
    with pytest.raises(StoreFull):
        put(store, "b", b"x" * 100)  # the key's history still counts
    store.compact(store.revision)
    put(store, "b", b"x" * 100)


# -- leases


def test_renewals_do_not_grow_the_table_and_ended_leases_leave_it() -> None:
    table = LeaseTable()
    for lease_id in range(1, 1001):
        table.add(lease_id, 10, 0.0)
    for beat in range(100):
        for lease_id in range(1, 1001):
            assert table.renew(lease_id, beat * 3.0) == 10
        assert table.due(beat * 3.0) is None
    assert len(table._heap) == 1000
    for lease_id in range(1, 1000):
        table.remove(lease_id)
    assert len(table._heap) <= 2 * 1 + 64
    assert table.next_expiry() == 99 * 3.0 + 10
    for lease_id in range(2000, 4000):  # grant and revoke leases with long TTLs
        table.add(lease_id, 10_000, 0.0)
        table.remove(lease_id)
    assert len(table._heap) <= 2 * 1 + 64


def test_regranted_lease_has_its_own_expiry() -> None:
    store = engine()
    store.grant(3, 7, 0.0)
    store.revoke(7)
    store.grant(9, 7, 0.0)
    store.advance(5.0)
    assert tuple(lease.id for lease in store.leases) == (7,)
    assert store.leases.next_expiry() == 9.0
    store.advance(9.0)
    assert tuple(lease.id for lease in store.leases) == ()


def test_regranted_lease_can_have_the_same_expiry() -> None:
    store = engine()
    for _ in range(5):
        store.grant(3, 7, 0.0)
        store.revoke(7)
    store.grant(3, 7, 0.0)
    store.advance(2.0)
    assert tuple(lease.id for lease in store.leases) == (7,)
    store.advance(3.0)
    assert tuple(lease.id for lease in store.leases) == ()


def test_leases_expire_in_order_with_one_revision_each() -> None:
    store = engine()
    for lease_id, ttl in ((1, 5), (2, 3), (3, 3)):
        store.grant(ttl, lease_id, 0.0)
        put(store, f"key/{lease_id}", lease=lease_id)
        put(store, f"more/{lease_id}", lease=lease_id)
    cursor, revision = store.watch("", store.revision, lambda: None), store.revision
    store.advance(60.0)
    batch = cursor.read()
    assert batch is not None
    expected = [(f"{word}/{n}", revision + at) for at, n in ((1, 2), (2, 3), (3, 1)) for word in ("key", "more")]
    assert [(change.key, change.revision) for change in batch.changes] == expected


def test_ids_are_positive_distinct_and_the_same_by_seed() -> None:
    ids = [[store.grant(5, 0, 0.0).id for _ in range(100)] for store in (engine(), engine())]
    assert ids[0] == ids[1]
    assert len(set(ids[0])) == 100
    assert all(0 < lease_id < 2**63 for lease_id in ids[0])
