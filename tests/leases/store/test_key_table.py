"""The key table, and an audit of every object's keys, leases and deletions against it."""

import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from itertools import combinations, product
from typing import Any

import attrs
import pytest
import trio
import trio.testing

from leases import (
    NO_LEASE,
    ArgumentRefused,
    Claim,
    ClaimLost,
    Compare,
    CompareFailed,
    CoordinationStore,
    Delete,
    DeletePrefix,
    Election,
    IdAllocator,
    KeyExists,
    LeaseHandle,
    LeaseNotFound,
    MemberInfo,
    MemoryClient,
    Mutex,
    OutcomeUnknown,
    Put,
    join,
)
from leases._claims._wait_queue import key_of
from leases._ids._counter import counter_key
from leases._membership._member import member_key
from leases.memory import MemoryStore
from tests.leases._backends import Backend
from tests.leases._claimants import TTL, Process, running
from tests.leases._etcd import EtcdServer
from tests.leases._key_tables import GIVEN, LEASE_KEYS, OWN, KeyNotInTable, KeyRule, KeyTable
from tests.leases._recording import RecordingStore, StoreLog, Violation

CLAIMS, MEMBERS, IDS = "claims/{name...}/{lease}", "members/{cluster}/{name}/{lease}", "ids/{name...}"


# -- the objects


class ObjectHarness:
    """A process that creates, uses and closes one object, with its `store` and optional caller's `lease`."""

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        self.memory = MemoryStore(seed=1)
        self.log = StoreLog(self.memory)
        self.client: MemoryClient = self.memory.client("process")
        self.process = Process(self.log.store(self.client, "process"), "a", seed=1)
        self.store = self.log.store(self.client, "object", *kind.roles)
        self.lease: LeaseHandle | None = None
        self.given: dict[int, str] = {}

    @asynccontextmanager
    async def open(self) -> AsyncGenerator[ObjectHarness]:
        """Run the process."""
        async with running(self.process):
            if self.kind.lease == GIVEN:
                caller = self.log.store(self.client, "caller")
                self.lease = await self.process.manager.grant(caller, TTL, label="caller")
                self.given[self.lease.lease_id] = GIVEN
            yield self

    def use(self) -> AbstractAsyncContextManager[None]:
        """Create and use the object, and close it on exit."""
        return self.kind.use(self)

    def lease_name(self, lease: int) -> str | None:
        """Return a lease's name in the key table."""
        if lease == NO_LEASE:
            return None
        return self.given.get(lease) or {"object": OWN}.get(self.log.grants[lease].name, "somebody's")

    async def violations(self) -> list[Violation]:
        """Return the key table violations after the object has closed."""
        return self.log.violations(LEASE_KEYS, left=await self.log.look(), leases=self.given)


@asynccontextmanager
async def claim(scene: ObjectHarness) -> AsyncGenerator[None]:
    process, ttl = scene.process, TTL if scene.lease is None else None
    wanted = Claim(scene.store, process.manager, process.hub, "shop/orders", ttl=ttl, lease=scene.lease)
    async with wanted as held:
        await held.publish(b"value")
        yield


@asynccontextmanager
async def mutex(scene: ObjectHarness) -> AsyncGenerator[None]:
    process = scene.process
    lock = Mutex(scene.store, process.manager, process.hub, "ledger", ttl=TTL)
    async with lock:
        pass
    async with lock:
        yield


@asynccontextmanager
async def election(scene: ObjectHarness) -> AsyncGenerator[None]:
    process = scene.process
    office = Election(scene.store, process.manager, process.hub, "scheduler", ttl=TTL)
    async with office.campaign(b"a:1", lease=scene.lease) as leadership:
        await leadership.publish(b"a:2")
        yield
        await leadership.release()


@asynccontextmanager
async def member(scene: ObjectHarness) -> AsyncGenerator[None]:
    process, ttl = scene.process, TTL if scene.lease is None else None
    info = MemberInfo("a", "here")
    async with join(scene.store, process.manager, process.hub, "main", info, ttl=ttl, lease=scene.lease) as membership:
        await membership.update(address="there")
        yield


@asynccontextmanager
async def ids(scene: ObjectHarness) -> AsyncGenerator[None]:
    lease = NO_LEASE if scene.lease is None else scene.lease.lease_id
    async with IdAllocator(scene.store, "shop/orders", lease=lease, block=2) as allocator:
        assert await allocator.take(5) == (1, 2, 3, 4, 5)
        yield


@attrs.frozen
class Kind:
    """An object type under test: its driver, key table names, key layout, lease, and lease handle labels."""

    use: Callable[[ObjectHarness], AbstractAsyncContextManager[None]]
    roles: tuple[str, ...]
    layout: str
    lease: str | None
    kept_by: tuple[str, ...]


KINDS = {
    "claim": Kind(claim, ("Claim",), CLAIMS, OWN, ("claim shop/orders",)),
    "claim, given lease": Kind(claim, ("Claim",), CLAIMS, GIVEN, ("caller", "claim shop/orders")),
    "mutex": Kind(mutex, ("Mutex", "Claim"), CLAIMS, OWN, ("claim ledger",)),
    "election": Kind(election, ("Election", "Claim"), CLAIMS, OWN, ("claim scheduler",)),
    "election, given lease": Kind(election, ("Election", "Claim"), CLAIMS, GIVEN, ("caller", "claim scheduler")),
    "member": Kind(member, ("Membership",), MEMBERS, OWN, ("member a of main",)),
    "member, given lease": Kind(member, ("Membership",), MEMBERS, GIVEN, ("caller",)),
    "ids": Kind(ids, ("IdAllocator",), IDS, None, ()),
    "ids, given lease": Kind(ids, ("IdAllocator",), IDS, GIVEN, ("caller",)),
}
each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)


@pytest.mark.row("channels:B3")
@each_kind
async def test_objects_conform_to_the_key_table(autojump_clock: trio.testing.MockClock, kind: Kind) -> None:
    scene = ObjectHarness(kind)
    async with scene.open():
        async with scene.use():
            await trio.sleep(2 * TTL)
            (item,) = await scene.log.look()
            assert (LEASE_KEYS.find(item.key).layout, scene.lease_name(item.lease)) == (kind.layout, kind.lease)
        assert await scene.violations() == []
        has_owner = LEASE_KEYS.find(item.key).owner is not None
        assert await scene.log.look() == (() if has_owner else (item,))
        assert {by for by, _ in scene.log.deleted()} == ({"object"} if has_owner else set())
        if scene.lease is not None:
            await trio.sleep(2 * TTL)
            scene.lease.check()  # the caller's lease stays alive
    await trio.sleep(TTL)
    assert await scene.log.look() == ((item,) if kind.lease is None else ())


@pytest.mark.row("channels:B3")
@each_kind
async def test_only_permanent_keys_survive_a_crash(autojump_clock: trio.testing.MockClock, kind: Kind) -> None:
    scene = ObjectHarness(kind)
    writes = 0
    with trio.CancelScope() as life:
        async with scene.open(), scene.use():
            await trio.sleep(2 * TTL)
            writes = len(scene.log.writes)
            scene.client.partition()
            life.cancel()
            await trio.sleep_forever()
    (item,) = await scene.log.look()
    assert len(scene.log.writes) == writes  # no delete was possible
    await trio.sleep(TTL)
    left = await scene.log.look()
    assert left == ((item,) if kind.lease is None else ())
    assert all(LEASE_KEYS.may_stay(found.key) for found in left)
    assert await scene.violations() == []


@pytest.mark.row("channels:B3")
@pytest.mark.parametrize(("role", "allowed"), [("Claim.unseat", True), ("Claim", False)])
async def test_only_an_operator_may_evict_a_holder(
    autojump_clock: trio.testing.MockClock, role: str, allowed: bool
) -> None:
    async with ObjectHarness(KINDS["claim"]).open() as scene:
        process, other = scene.process, scene.log.store(scene.client, "other", role)
        with pytest.raises(ClaimLost):
            async with scene.use():
                (item,) = await scene.log.look()
                assert await Claim(other, process.manager, process.hub, "shop/orders").unseat(item.create_revision)
                await trio.sleep_forever()
        assert scene.log.deleted() == [("other", item.key)]
        assert await scene.violations() == ([] if allowed else [Violation("deleter", item.key, "other")])


@pytest.mark.row("channels:B3")
async def test_unsuccessful_waiter_deletes_its_key(autojump_clock: trio.testing.MockClock) -> None:
    async with ObjectHarness(KINDS["claim"]).open() as scene, scene.use():
        process, other = scene.process, scene.log.store(scene.client, "other", "Claim")
        (item,) = await scene.log.look()
        with trio.move_on_after(1) as scope:
            async with Claim(other, process.manager, process.hub, "shop/orders", ttl=TTL):
                pytest.fail("it is taken")
        assert scope.cancelled_caught
        assert await scene.log.look() == (item,)
        assert [by for by, _ in scene.log.deleted()] == ["other"]
        assert scene.log.violations(LEASE_KEYS) == []


# -- violation detection


class UnrestrictedWriters:
    """Two unrestricted writers, `a` and `b`. Each has its own lease and the claim, member and allocator roles."""

    def __init__(self) -> None:
        self.memory = MemoryStore(seed=1)
        self.log = StoreLog(self.memory)
        roles = ("Claim", "Membership", "IdAllocator")
        self.a, self.b = (self.log.store(self.memory.client(name), name, *roles) for name in "ab")
        self.lease_a = self.lease_b = 0

    async def grant(self) -> UnrestrictedWriters:
        self.lease_a = (await self.a.grant(TTL)).id
        self.lease_b = (await self.b.grant(TTL)).id
        return self

    async def found(self, given: int = 0) -> set[tuple[str, str]]:
        """Return the kind and party of each violation."""
        left = await self.log.look()
        violations = self.log.violations(LEASE_KEYS, left=left, leases={given: GIVEN})
        return {(violation.kind, violation.by) for violation in violations}


Act = Callable[[RecordingStore, str, int], Awaitable[Any]]

WRITES: dict[str, Act] = {
    "put": lambda store, key, lease: store.put(key, b"", lease=lease),
    "create": lambda store, key, lease: store.create(key, b"", lease=lease),
    "transact": lambda store, key, lease: store.transact([], [Put(key, b"", lease=lease)]),
    "transact, otherwise": lambda store, key, lease: store.transact(
        [Compare.present("nothing")], [], [Put(key, b"", lease=lease)]
    ),
    "commit": lambda store, key, lease: store.commit([Compare.absent(key)], [Put(key, b"", lease=lease)]),
}
DELETES: dict[str, Act] = {
    "delete": lambda store, key, lease: store.delete(key),
    "delete_prefix": lambda store, key, lease: store.delete_prefix(key[:-1]),
    "transact": lambda store, key, lease: store.transact([], [Delete(key)]),
    "transact, otherwise": lambda store, key, lease: store.transact([Compare.absent(key)], [], [Delete(key)]),
    "commit": lambda store, key, lease: store.commit([Compare.present(key)], [DeletePrefix(key[:-1])]),
    "revoke": lambda store, key, lease: store.revoke(lease),
}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
async def test_audit_detects_an_unknown_key(autojump_clock: trio.testing.MockClock, write: Act) -> None:
    planted = await UnrestrictedWriters().grant()
    await write(planted.a, "claim/orders", planted.lease_a)
    await planted.memory.delete("claim/orders")  # unrecorded, so the recorded write still counts
    assert await planted.found() == {("unknown", "a")}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
async def test_audit_detects_the_wrong_lease(autojump_clock: trio.testing.MockClock, write: Act) -> None:
    planted = await UnrestrictedWriters().grant()
    lease_a, lease_b = planted.lease_a, planted.lease_b
    bound = {
        key_of("orders", lease_b): lease_a,  # the key names a different lease
        key_of("ledger", lease_b): lease_b,  # another party's lease
        counter_key("orders"): lease_a,  # the writer's own lease, where the table requires a supplied one
    }
    for key, lease in bound.items():
        await write(planted.a, key, lease)
    violations = [Violation("lease", key, "a") for key in bound]
    assert planted.log.violations(LEASE_KEYS) == violations
    del violations[1]
    assert planted.log.violations(LEASE_KEYS, leases={lease_b: GIVEN}) == violations


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
async def test_audit_detects_an_unexpected_permanent_key(autojump_clock: trio.testing.MockClock, write: Act) -> None:
    planted = await UnrestrictedWriters().grant()
    await write(planted.a, counter_key("orders"), NO_LEASE)
    assert await planted.found() == set()
    narrower = attrs.evolve(LEASE_KEYS, permanent=("ids/channels",))
    assert [found.kind for found in planted.log.violations(narrower)] == ["permanent"]
    await write(planted.a, member_key("main", "a", planted.lease_a), NO_LEASE)
    await planted.memory.delete_prefix("members/")
    assert await planted.found() == {("permanent", "a")}


@pytest.mark.parametrize("delete", DELETES.values(), ids=DELETES)
async def test_audit_detects_deletion_by_a_non_owner(autojump_clock: trio.testing.MockClock, delete: Act) -> None:
    for deleter in "ab":
        planted = await UnrestrictedWriters().grant()
        key = key_of("orders", planted.lease_a)
        await planted.a.create(key, b"", lease=planted.lease_a)
        await delete(getattr(planted, deleter), key, planted.lease_a)
        assert planted.log.deleted() == [(deleter, key)]
        assert await planted.found() == (set() if deleter == "a" else {("deleter", "b")})


@pytest.mark.parametrize("delete", DELETES.values(), ids=DELETES)
async def test_audit_detects_deletion_of_an_ownerless_key(autojump_clock: trio.testing.MockClock, delete: Act) -> None:
    planted = await UnrestrictedWriters().grant()
    key = counter_key("orders")
    await planted.a.put(key, b"1", lease=planted.lease_b)
    await delete(planted.a, key, planted.lease_b)
    assert await planted.found(planted.lease_b) == {("deleter", "a")}


async def test_audit_detects_a_leaked_key(autojump_clock: trio.testing.MockClock) -> None:
    planted = await UnrestrictedWriters().grant()
    await planted.a.create(key_of("orders", planted.lease_a), b"", lease=planted.lease_a)
    assert await planted.found() == {("left", "a")}
    await trio.sleep(TTL)
    assert await planted.found() == set()


async def test_audit_distinguishes_successive_owners(autojump_clock: trio.testing.MockClock) -> None:
    """The deleter is compared with the creator of the current key."""
    table = KeyTable((KeyRule("ready/{channel}", "who reads it", (OWN,), "Claim", "the claim"),))
    planted = await UnrestrictedWriters().grant()
    await planted.a.create("ready/1", b"", lease=planted.lease_a)
    await trio.sleep(TTL)
    lease = (await planted.b.grant(TTL)).id
    await planted.b.create("ready/1", b"", lease=lease)
    await planted.a.delete("ready/1")
    assert planted.log.violations(table) == [Violation("deleter", "ready/1", "a")]


# -- the recording store


def test_the_recording_store_has_every_call_of_a_store() -> None:
    names = {name for name in dir(CoordinationStore) if not name.startswith("_")}
    assert {"keep_alive", "transact", "uid"} <= names
    for name in names:
        declared, made = inspect.getattr_static(CoordinationStore, name), vars(RecordingStore)[name]
        if isinstance(declared, property):
            assert isinstance(made, property)
        else:
            assert inspect.signature(made) == inspect.signature(declared)


async def test_only_applied_writes_are_recorded(autojump_clock: trio.testing.MockClock) -> None:
    planted = await UnrestrictedWriters().grant()
    a, key, put = planted.a, key_of("orders", planted.lease_a), Put("other", b"", lease=NO_LEASE)
    await a.transact([Compare.present(key)], [put, Delete(key)], [])
    assert not await a.delete(key)
    assert await a.delete_prefix(key) == 0
    await a.transact([], [Delete(key), DeletePrefix(key)])
    await a.create(key, b"", lease=planted.lease_a)
    with pytest.raises(KeyExists):
        await a.create(key, b"", lease=planted.lease_a)
    with pytest.raises(CompareFailed):
        await a.commit([Compare.absent(key)], [put])
    with pytest.raises(LeaseNotFound):
        await a.revoke(99)
    assert not await a.delete(key, created_at=1)
    assert [(write.call, write.key) for write in planted.log.writes] == [("create", key)]
    assert [call for by, call in planted.log.calls if by == "a"] == [
        "grant", "transact", "delete", "delete_prefix", "transact", "create", "create", "commit", "revoke", "delete"
    ]  # fmt: skip


async def test_recording_matches_between_etcd_and_the_embedded_store(etcd_default: EtcdServer) -> None:
    recorded: list[object] = []
    for backend in (Backend("memory"), Backend("etcd-gateway", etcd_default)):
        async with backend.open() as store, backend.open("other") as client:
            log = StoreLog(store)
            a, b = (log.store(client, name, "Claim") for name in "ab")
            lease = (await a.grant(TTL, lease_id=7)).id
            keys = [key_of(name, lease) for name in ("one", "two", "three", "four")]
            for key, write in zip(
                keys, (WRITES["put"], WRITES["create"], WRITES["transact"], WRITES["commit"]), strict=True
            ):
                await write(a, key, lease)
            for party, key, delete in ((b, keys[0], "delete"), (a, keys[1], "commit"), (b, keys[2], "transact")):
                await DELETES[delete](party, key, lease)
            await b.revoke(lease)
            recorded.append(([(write.by.name, write.call, write.key, write.lease) for write in log.writes], log.calls))
            assert [found.key for found in log.violations(LEASE_KEYS)] == [keys[0], keys[2], keys[3]]
    assert recorded[0] == recorded[1]


async def test_audit_checks_the_result_of_an_unanswered_write(autojump_clock: trio.testing.MockClock) -> None:
    memory = MemoryStore(seed=1)
    log, client = StoreLog(memory), memory.client("a")
    store = log.store(client, "a", "Claim")
    lease = (await store.grant(TTL)).id
    for key in (key_of("orders", lease), "claim/orders"):
        client.faults.next("create", "lost_reply")
        with pytest.raises(OutcomeUnknown):
            await store.create(key, b"", lease=lease)
    assert log.writes == []
    kinds = {violation.kind for violation in log.violations(LEASE_KEYS, left=await log.look())}
    assert kinds == {"left", "unknown"}
    await store.revoke(lease)
    assert log.violations(LEASE_KEYS, left=await log.look()) == [Violation("unknown", "claim/orders", "")]


# -- the table


@pytest.mark.parametrize("name", ["orders", "shop/orders", "a/b/c", "ü", "0123456789abcdef", "a/0123456789abcdef"])
def test_layouts_match_the_generated_keys(name: str) -> None:
    lease = 0xABC
    last = name.rpartition("/")[2]
    for layout, key, named in (
        (CLAIMS, key_of(name, lease), lease),
        (MEMBERS, member_key(last, last, lease), lease),
        (IDS, counter_key(name), None),
    ):
        rule = LEASE_KEYS.find(key)
        assert (rule.layout, rule.lease_in(key)) == (layout, named)
    assert [rule.layout for rule in LEASE_KEYS.rules] == [CLAIMS, MEMBERS, IDS]


@pytest.mark.parametrize(
    "key", ["", "claims", "claims/orders", "claims/orders/7", "claims/0123456789abcdef", "members/a/0123456789abcdef",
            "members/a/b/c/0123456789abcdef", "ids/", "ids//a", "ids/a/", "/ids/a", "other/ids/a"],
)  # fmt: skip
def test_key_without_a_rule_raises(key: str) -> None:
    with pytest.raises(KeyNotInTable) as caught:
        LEASE_KEYS.find(key)
    assert (caught.value.key, caught.value.layouts) == (key, ())
    with pytest.raises(KeyNotInTable):
        LEASE_KEYS.explain(key)
    assert not LEASE_KEYS.may_stay(key)


def rule(layout: str, *leases: str) -> KeyRule:
    return KeyRule(layout, "something", leases or ("member",), None, "something")


def test_tables_are_merged_unless_a_key_could_be_in_both() -> None:
    channels = KeyTable((rule("channels/{channel}/offsets/{producer}", "global"), rule("names/{name}")), ("names/{n}",))
    both = LEASE_KEYS.merged(channels)
    assert both.find("channels/7/offsets/1").leases == ("global",)
    assert both.find("ids/channels") == LEASE_KEYS.find("ids/channels")
    assert both.may_stay("names/a")
    assert both.may_stay("ids/a")
    assert not LEASE_KEYS.may_stay("names/a")
    with pytest.raises(KeyNotInTable) as caught:
        LEASE_KEYS.merged(KeyTable((rule("ids/channels/{channel}"),)))
    error = caught.value
    assert error.layouts == ("ids/{name...}", "ids/channels/{channel}")
    assert error.key.startswith("ids/channels/")
    with pytest.raises(attrs.exceptions.FrozenInstanceError):
        LEASE_KEYS.rules = ()  # type: ignore[misc]


def test_overlap_detection_is_exact() -> None:
    """All pairs of layouts of up to three parts, against all keys of up to four."""
    parts, words = ("a", "b", "{x}", "{x...}", "{lease}"), ("a", "b", "0123456789abcdef")
    tables = [
        KeyTable((rule("/".join(layout)),))
        for length in (1, 2, 3)
        for layout in product(parts, repeat=length)
        if layout.count("{lease}") < 2
    ]
    keys = ["/".join(key) for length in (1, 2, 3, 4) for key in product(words, repeat=length)]
    matches = [{key for key in keys if has(table, key)} for table in tables]
    common = 0
    for (one, keys_one), (other, keys_other) in combinations(zip(tables, matches, strict=True), 2):
        try:
            one.merged(other)
        except KeyNotInTable as error:
            common += 1
            assert has(one, error.key)
            assert has(other, error.key)
        else:
            assert not keys_one & keys_other
    assert 0 < common < len(tables) ** 2 / 2


def has(table: KeyTable, key: str) -> bool:
    try:
        table.find(key)
    except KeyNotInTable:
        return False
    return True


@pytest.mark.parametrize(
    "layout", ["", "a/", "/a", "a//b", "a/x{name}", "{Name}", "{}", "{a...b}", "a}", "{lease}/{lease}", "{a/b}"]
)
def test_a_layout_that_cannot_be_read_is_refused(layout: str) -> None:
    with pytest.raises(ArgumentRefused, match="layout"):
        rule(layout)
    with pytest.raises(ArgumentRefused, match="layout"):
        KeyTable((rule("{name...}"),), (layout,))


def test_permanent_list_must_agree_with_the_rules() -> None:
    for_ever = KeyRule("names/{name}", "an id", (), None, "the name")
    assert KeyTable((for_ever,), ("names/{name}",)).may_stay("names/a")
    with pytest.raises(ArgumentRefused, match=r"'names/\{name\}', which has no lease"):
        KeyTable((for_ever,))
    with pytest.raises(ArgumentRefused, match=r"no rule matches 'name/\{name\}'"):
        KeyTable((rule("names/{name}"),), ("name/{name}",))


def test_a_key_is_explained_in_one_line() -> None:
    for key, words in (
        (key_of("orders", 7), ("queue", "lease: own or given;", "deleted by: Claim or Claim.unseat;")),
        (member_key("main", "a", 7), ("member", "lease: own or given;", "deleted by: Membership;")),
        (
            counter_key("orders"),
            ("highest reserved ID", "lease: given or none (permanent);", "deleted by: nobody;", "allocated twice"),
        ),
    ):
        line = LEASE_KEYS.explain(key)
        assert line.startswith(f"{key}: ")
        assert "\n" not in line
        for word in words:
            assert word in line
