"""Snapshot consistency and cancellation of etcd reads.

etcd 3.5.0 to 3.5.6 can crash if a client disconnects during a read-only transaction, so the store must not send one.
"""

import json
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
import trio
import trio.testing

from leases import (
    NO_LEASE,
    Compacted,
    Compare,
    CompareFailed,
    Delete,
    EtcdStore,
    Get,
    List,
    Page,
    Put,
    StoreLimits,
    StoreUnavailable,
)
from leases.etcd._protocol import CallKind, SentUnanswered
from leases.etcd._rpc_client import RpcClient
from tests._scale import scaled
from tests.leases._etcd import EtcdServer

Call = Callable[[EtcdStore], Awaitable[object]]

LIMITS = StoreLimits(min_ttl=2)
RANGE, TXN = "/v3/kv/range", "/v3/kv/txn"
HERE, GONE = Compare.present("p/a"), Compare.absent("p/a")


def is_a_read(body: dict[str, list[dict[str, object]]]) -> bool:
    """Return whether etcd treats the transaction as read-only and it contains a read."""
    actions = [*body["success"], *body["failure"]]
    return bool(actions) and all("request_range" in action for action in actions)


class Sent:
    """A recorder of outgoing requests. `before` is called with each body before it is sent."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.paths: list[str] = []
        self.kinds: set[CallKind] = set()
        self.before: Callable[[dict[str, object]], Awaitable[None]] = self._nothing
        invoke = RpcClient.invoke

        async def noted(calls: RpcClient, path: str, body: bytes, *, kind: CallKind, **options) -> bytes:
            if path == TXN:
                assert not is_a_read(json.loads(body)), f"{options}: {body.decode()}"
            self.paths.append(path)
            self.kinds.add(kind)
            await self.before(json.loads(body))
            return await invoke(calls, path, body, kind=kind, **options)

        monkeypatch.setattr(RpcClient, "invoke", noted)

    async def _nothing(self, body: dict[str, object]) -> None:
        pass


@pytest.fixture(params=["default", "alternate"])
async def store(request: pytest.FixtureRequest) -> AsyncIterator[EtcdStore]:
    """Yield a store with the keys `p/a`, `p/b` and `p/c`."""
    server: EtcdServer = request.getfixturevalue(f"etcd_{request.param}")
    async with EtcdStore(server.url("reads", rpc="gateway"), limits=LIMITS) as store:
        await store.transact([], [Put(f"p/{name}", name.encode(), lease=NO_LEASE) for name in "abc"])
        yield store
        await store.delete_prefix("p/")


# -- requests

CALLS: dict[str, tuple[Call, list[str]]] = {
    "status": (lambda store: store.status(), [RANGE]),
    "get": (lambda store: store.get("p/a"), [RANGE]),
    "count": (lambda store: store.count("p/"), [RANGE]),
    "range": (lambda store: store.range("p/"), [RANGE]),
    "range after a key before it": (lambda store: store.range("p/", after="a"), [RANGE]),
    "range after": (lambda store: store.range("p/", after="p/a"), [RANGE, RANGE]),
    "one read": (lambda store: store.transact([], [List("p/", limit=2)]), [RANGE]),
    "one read that is committed": (lambda store: store.commit([], [Get("p/a")]), [RANGE]),
    "a write that cannot be": (lambda store: store.transact([], [Get("p/a")], [Delete("p/a")]), [RANGE]),
    "two reads": (lambda store: store.transact([], [Get("p/a"), Get("p/b")]), [TXN]),
    "compares": (lambda store: store.transact([HERE], []), [TXN]),
    "a read if": (lambda store: store.transact([HERE], [Get("p/a")]), [TXN]),
    "a read if not": (lambda store: store.transact([HERE], [], [Get("p/a")]), [TXN]),
    "as many reads as go": (lambda store: store.transact([], [Get("p/a")] * 128), [TXN]),
}


@pytest.mark.parametrize("name", CALLS)
async def test_no_transaction_that_only_reads_is_sent(
    store: EtcdStore, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    call, paths = CALLS[name]
    sent = Sent(monkeypatch)
    before = (await store.status()).revision
    sent.paths.clear()
    await call(store)
    assert (sent.paths, sent.kinds) == (paths, {"read"})
    assert (await store.status()).revision == before, "a read must not change the revision"


async def test_reads_are_answered_as_in_any_transaction(store: EtcdStore) -> None:
    a = await store.get("p/a")
    assert a is not None
    revision = await store.put("other", b"", lease=NO_LEASE)
    page = Page((a,), True, 3, revision)
    for compares, taken in (([], True), ([HERE], True), ([GONE], False)):
        for actions, answers in (
            ([Get("p/a")], (a,)),
            ([List("p/", limit=1)], (page,)),
            ([Get("p/0"), List("p/", limit=1), Get("p/a")], (None, page, a)),
            ([Get("p/a")] * 128, (a,) * 128),
        ):
            for others in ([], [Get("p/0")], [Get("p/0")] * 128):
                branches = (actions, others) if taken else (others, actions)
                result = await store.transact(compares, *branches)
                assert (result.succeeded, result.revision, result.answers) == (taken, revision, answers)
    with pytest.raises(CompareFailed) as caught:
        await store.commit([GONE], [], [Get("p/a")])
    assert caught.value.answers == (a,)


# -- snapshot consistency


async def test_page_and_count_share_a_revision(store: EtcdStore, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = Sent(monkeypatch)

    async def meanwhile(body: dict[str, object]) -> None:
        if "count_only" in body:
            monkeypatch.undo()
            await store.delete("p/c")

    sent.before = meanwhile
    page = await store.range("p/", after="p/a")
    assert ([item.key for item in page.items], page.count) == (["p/b", "p/c"], 3)
    assert page.revision == (await store.status()).revision - 1


@pytest.mark.parametrize("named", [False, True])
async def test_compaction_between_page_and_count(
    store: EtcdStore, monkeypatch: pytest.MonkeyPatch, named: bool
) -> None:
    sent = Sent(monkeypatch)
    before = (await store.status()).revision

    async def meanwhile(body: dict[str, object]) -> None:
        if "count_only" in body:
            monkeypatch.undo()
            await store.compact(await store.put("p/d", b"", lease=NO_LEASE))

    sent.before = meanwhile
    if named:
        with pytest.raises(Compacted) as caught:
            await store.range("p/", after="p/b", revision=before)
        assert caught.value.revision == before
    else:
        page = await store.range("p/", after="p/b")
        assert ([item.key for item in page.items], page.count, page.revision) == (["p/c", "p/d"], 4, before + 1)
    assert sent.paths == [RANGE] * 3, "expected requests for the status, the page and its count"


async def test_page_and_count_share_a_timeout(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    pause = 0.0

    async def slow(*args: object, deadline: float, **options: object) -> bytes:
        with trio.move_on_at(deadline):
            await trio.sleep(pause)
            return b'{"header":{"cluster_id":"1","revision":"7"},"count":"2"}'
        raise SentUnanswered("no answer in time")

    monkeypatch.setattr("leases.etcd._gateway.Gateway.call", slow)
    async with EtcdStore("etcd://localhost:1/p?rpc=gateway&timeout=5") as store:
        pause = 2
        assert await store.range("p/", after="p/a") == Page((), False, 2, 7)
        pause = 3
        began = trio.current_time()
        with pytest.raises(StoreUnavailable):
            await store.range("p/", after="p/a")
        assert trio.current_time() - began == pytest.approx(5)


# -- cancelled reads


async def test_canceled_reads_do_not_crash_the_server() -> None:
    calls: list[Call] = [
        lambda store: store.transact([Compare.absent("none")], [Get("000"), List("")]),
        lambda store: store.transact([Compare.present("none")], [], [List("")]),
        lambda store: store.transact([], [List(""), Get("000")]),
        lambda store: store.transact([], [List("")]),
        lambda store: store.range("", after="000"),
    ]

    async def give_up(store: EtcdStore, call: Call) -> None:
        for number in range(scaled(34, 120)):
            with trio.move_on_after(0.0004 * (number % 17)):
                await call(store)

    with EtcdServer("alternate", name="given-up") as server:  # 3.5.1; it would be the end of the shared one
        async with EtcdStore(server.url(rpc="gateway"), limits=LIMITS) as store:
            for some in range(0, 300, 100):
                await store.transact([], [Put(f"{some + n:03}", b"x" * 100, lease=NO_LEASE) for n in range(100)])
            before = await store.status()
            async with trio.open_nursery() as nursery:
                for call in calls:
                    nursery.start_soon(give_up, store, call)
            assert server.running, server.failure("ended")
            await server.restart()  # its log must be replayable
            assert await store.status() == before
            assert await store.count("") == 300
