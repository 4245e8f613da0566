"""Event delivery, resumption and failures of etcd watches."""

import json
import os
import threading
from collections.abc import AsyncGenerator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager

import hypothesis
import pytest
import trio
import trio.testing
from hypothesis import strategies as st

from actors.testing import eventually
from leases import Batch, Changed, KeyValue, Removed, _errors
from leases._net._endpoint import Endpoint
from leases.etcd import _watch
from leases.etcd._gateway import Gateway
from leases.etcd._rpc_client import CallSettings, RpcClient
from leases.etcd._watch import ClusterIdTracker, EtcdWatch, WatchRange, open_watch
from tests._clocks import real_time
from tests._scale import scaled
from tests.leases._etcd import EtcdCluster, EtcdServer
from tests.leases._proxy import open_proxy

from ._fake_server import Peer, Request, answer, b64, calls_to, header

A, B = Endpoint("a.test", 2379), Endpoint("b.test", 2379)
PREFIX = WatchRange(b"p/", b"p0", 2, "", after=10)


def put_event(key: str, revision: int, value: bytes = b"v", lease: int = 0) -> dict[str, object]:
    kv: dict[str, object] = {
        "key": b64(b"p/" + key.encode()),
        "create_revision": str(revision),
        "mod_revision": str(revision),
        "version": "1",
    }
    if value:
        kv["value"] = b64(value)
    if lease:
        kv["lease"] = str(lease)
    return {"kv": kv}


def delete_event(key: str, revision: int) -> dict[str, object]:
    return {"type": "DELETE", "kv": {"key": b64(b"p/" + key.encode()), "mod_revision": str(revision)}}


def line(**result: object) -> bytes:
    return json.dumps({"result": {"header": header(20), **result}}).encode() + b"\n"


CREATED = line(created=True)


class Watcher:
    """A fake server that sends each piece of a watch response as one chunk, then hangs or closes."""

    def __init__(self, *pieces: bytes, revision: int = 20, cluster: int = 7, close: bool = False) -> None:
        self.pieces, self.revision, self.cluster, self.close = pieces, revision, cluster, close
        self.created: list[dict[str, object]] = []
        self.peer = Peer(self.behave)

    async def behave(self, request: Request, stream: trio.abc.Stream) -> None:
        if request.path == "/v3/kv/range":
            await stream.send_all(answer({"header": header(self.revision, cluster=self.cluster)}))
            return
        assert request.path == "/v3/watch"
        self.created.append(request.json)
        await stream.send_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        for piece in self.pieces:
            await stream.send_all(b"%x\r\n%s\r\n" % (len(piece), piece))
        if self.close:
            await stream.aclose()
        while await stream.receive_some():
            pass


def calling(*watchers: Watcher, **settings: float) -> AbstractAsyncContextManager[RpcClient]:
    return calls_to(*(watcher.peer for watcher in watchers), **settings)


@asynccontextmanager
async def watching(watcher: Watcher, watched: WatchRange = PREFIX) -> AsyncGenerator[EtcdWatch]:
    async with calling(watcher) as calls, open_watch(calls, watched, ClusterIdTracker()) as watch:
        yield watch


# -- event delivery


async def test_changes_come_in_batches_of_whole_revisions(autojump_clock: object) -> None:
    watcher = Watcher(
        CREATED,
        line(events=[put_event("a", 11, b"", lease=5), put_event("b", 11, b"x"), delete_event("c", 12)]),
        line(),  # a progress notification without events
        line(events=[put_event("\u00e9", 21)]),
    )
    async with watching(watcher) as watch:
        assert await watch.receive() == Batch(
            (
                Changed(KeyValue("a", b"", 11, 11, 1, 5)),
                Changed(KeyValue("b", b"x", 11, 11, 1)),
                Removed("c", 12),
            ),
            12,
        )
        assert await watch.receive() == Batch((Changed(KeyValue("\u00e9", b"v", 21, 21, 1)),), 21)
    request = {"key": b64(b"p/"), "range_end": b64(b"p0"), "start_revision": 10}
    assert watcher.created == [{"create_request": request}]


@pytest.mark.parametrize(("after", "starts"), [(20, [21]), (19, [20, 19])])
async def test_a_watch_starts_at_the_next_revision_only_if_that_is_still_to_come(after, starts, autojump_clock):
    watcher = Watcher(CREATED, revision=after)  # It has reached revision 20 when it creates the watch.
    async with watching(watcher, named("p/", after)):
        assert [each["create_request"]["start_revision"] for each in watcher.created] == starts


async def test_oversized_message_raises_compacted(autojump_clock: object, monkeypatch: pytest.MonkeyPatch) -> None:
    """Reopening would return the same oversized message, so only a relist can recover."""
    monkeypatch.setattr(_watch, "MESSAGE_LIMIT", 1000)
    watcher = Watcher(
        CREATED, line(events=[put_event("a", 11, b"")]), line(events=[put_event("a", 12, bytes(2000))])[:1500]
    )
    async with watching(watcher) as watch:
        assert (await watch.receive()).revision == 11
        with pytest.raises(_errors.Compacted) as caught:
            await watch.receive()
        assert caught.value.revision == 12


async def test_creation_revision_does_not_advance_the_watch(autojump_clock: object) -> None:
    # The store is at revision 20, and the events since 10 are still undelivered.
    watcher = Watcher(CREATED, line(events=[put_event("a", 11)]), line(canceled=True, compact_revision="15"))
    async with watching(watcher) as watch:
        assert (await watch.receive()).revision == 11
        with pytest.raises(_errors.Compacted) as caught:
            await watch.receive()
        assert (caught.value.revision, caught.value.oldest) == (12, 15)


async def test_old_events_are_not_redelivered(autojump_clock: object) -> None:
    watcher = Watcher(CREATED, line(events=[put_event("a", 10)]), line(events=[put_event("a", 10), put_event("b", 11)]))
    async with watching(watcher) as watch:
        assert [change.key for change in (await watch.receive()).changes] == ["b"]


@hypothesis.given(st.lists(st.integers(1, 40), max_size=40), st.sampled_from([b"\n", b""]))
@hypothesis.settings(max_examples=scaled(10, 50))
def test_messages_are_found_wherever_the_chunks_end(cuts: list[int], seam: bytes) -> None:
    data = seam.join(
        part.strip()
        for part in (CREATED, line(events=[put_event("a}{", 11)]), line(), line(events=[put_event("b", 12)]))
    )
    pieces, at = [], 0
    for cut in [*cuts, len(data)]:
        pieces.append(data[at : at + cut])
        at += cut

    async def main() -> None:
        async with watching(Watcher(*filter(None, pieces))) as watch:
            assert [(await watch.receive()).revision for _ in range(2)] == [11, 12]

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


async def test_a_cancelled_receive_loses_nothing(autojump_clock: object) -> None:
    message = line(events=[put_event("a", 11)])
    watcher = Watcher(CREATED, message[:30])
    go = trio.Event()

    async def behave(request: Request, stream: trio.abc.Stream) -> None:
        if request.path == "/v3/kv/range":
            await stream.send_all(answer({"header": header(20)}))
            return
        await stream.send_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        for piece in (CREATED, message[:30], message[30:]):
            await stream.send_all(b"%x\r\n%s\r\n" % (len(piece), piece))
            if piece == message[:30]:
                await go.wait()
        await trio.sleep_forever()

    watcher.peer.behave = behave
    async with watching(watcher) as watch:
        for _ in range(3):
            with trio.move_on_after(1) as scope:
                await watch.receive()
            assert scope.cancelled_caught
        go.set()
        assert (await watch.receive()).revision == 11


# -- watch termination


@pytest.mark.parametrize(
    ("end", "close"),
    [
        (b"", True),
        (b'{"result":{"header"', True),
        (b'{"error":{"grpc_code":14,"http_code":503,"message":"transport is closing","http_status":"x"}}\n', False),
        (b'{"error":{"code":14,"message":"error reading from server: EOF","details":[]}}\n', False),  # of 3.6
        (line(canceled=True, cancel_reason="etcdserver: mvcc: something new"), False),
        (b"nonsense\n", False),
        (b'{"result":{"events":5}}\n', False),
    ],
)
async def test_a_watch_that_ends_is_lost(end: bytes, close: bool, autojump_clock: object) -> None:
    watcher = Watcher(CREATED, line(events=[put_event("a", 11)]), *([end] if end else []), close=close)
    async with watching(watcher) as watch:
        await watch.receive()
        with pytest.raises(_errors.WatchLost) as caught:
            await watch.receive()
        assert caught.value.prefix == ""
        assert caught.value.store == "etcd"
    await eventually(lambda: watcher.peer.open == 0)  # its connections are closed


DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"


@pytest.mark.parametrize(
    "pieces",
    [
        [line(created=True, canceled=True, cancel_reason=DENIED)],
        [CREATED, line(canceled=True, cancel_reason=DENIED)],
        [CREATED, b'{"error":{"grpc_code":7,"http_code":403,"message":"etcdserver: permission denied"}}\n'],
    ],
)
async def test_watch_permission_denied(pieces: list[bytes], autojump_clock: object) -> None:
    async with calling(Watcher(*pieces)) as calls:
        with pytest.raises(_errors.PermissionRefused) as caught:
            async with open_watch(calls, PREFIX, ClusterIdTracker()) as watch:
                await watch.receive()
    assert "watching" in caught.value.operation


@pytest.mark.parametrize("together", [True, False])
async def test_watch_from_a_compacted_revision(together: bool, autojump_clock: object) -> None:
    end = {"canceled": True, "compact_revision": "15"}
    pieces = [line(created=True, **end)] if together else [CREATED, line(**end)]
    async with calling(Watcher(*pieces)) as calls:
        with pytest.raises(_errors.Compacted) as caught:
            async with open_watch(calls, PREFIX, ClusterIdTracker()) as watch:
                await watch.receive()
    assert (caught.value.revision, caught.value.oldest) == (11, 15)


async def test_watching_a_future_revision_is_rejected(autojump_clock: object) -> None:
    watcher = Watcher(CREATED, revision=9)
    async with calling(watcher) as calls:
        with pytest.raises(_errors.RevisionNotReached) as caught:
            async with open_watch(calls, PREFIX, ClusterIdTracker()):
                raise AssertionError
    assert caught.value.revision == 10
    assert watcher.created == []
    async with watching(Watcher(CREATED, revision=10)):
        pass  # the very next change is the first


async def test_cluster_id_change_is_detected(autojump_clock: object) -> None:
    watcher = Watcher(CREATED)
    clusters = ClusterIdTracker()
    other = WatchRange(b"q/", b"q0", 2, "", 10)
    async with calling(watcher) as calls:
        for watched in (PREFIX, other):
            async with open_watch(calls, watched, clusters):
                pass
        watcher.cluster = 8
        for watched in (PREFIX, other):  # reported once per prefix
            with pytest.raises(_errors.RevisionNotReached):
                async with open_watch(calls, watched, clusters):
                    raise AssertionError
            async with open_watch(calls, watched, clusters):
                pass
    for number in range(3000):
        clusters.changed(b"%d" % number, "7")
    assert len(clusters._seen) <= 1024


# -- opening


async def test_opening_fails_over(autojump_clock: trio.testing.MockClock) -> None:
    silent, garbled, good = Watcher(), Watcher(b"nonsense\n"), Watcher(CREATED, line(events=[put_event("a", 11)]))
    for bad in (silent, garbled):
        async with calling(bad, good, attempt=2) as calls:
            async with open_watch(calls, PREFIX, ClusterIdTracker()) as watch:
                assert (await watch.receive()).revision == 11
            assert calls.endpoints()[0] == B
            peer = bad.peer
            await eventually(lambda peer=peer: peer.open == 1)  # the stream is closed, the connection of the read kept
    assert trio.current_time() == pytest.approx(2, abs=0.2)


async def test_opening_times_out(autojump_clock: trio.testing.MockClock) -> None:
    async with calling(Watcher(), attempt=2) as calls:
        with pytest.raises(_errors.StoreUnavailable):
            async with open_watch(calls, PREFIX, ClusterIdTracker()):
                raise AssertionError
    assert trio.current_time() == pytest.approx(2, abs=0.2)


async def test_block_exit_closes_the_watch_immediately(autojump_clock: trio.testing.MockClock) -> None:
    watcher = Watcher(CREATED)
    with trio.move_on_after(3) as scope:
        async with watching(watcher) as watch:
            await watch.receive()
    assert scope.cancelled_caught
    assert trio.current_time() == pytest.approx(3, abs=0.01)
    await eventually(lambda: watcher.peer.open == 0)


# -- real servers


@asynccontextmanager
async def calling_servers(*endpoints: str, **settings: float) -> AsyncGenerator[RpcClient]:
    ends = [Endpoint(host, int(port)) for host, port in (end.split(":") for end in endpoints)]
    calls = RpcClient(Gateway(), ends, store="etcd", settings=CallSettings(**settings))
    try:
        yield calls
    finally:
        await calls.aclose()


async def put(server: EtcdServer, key: bytes, lease: int = 0) -> int:
    answered = await server.call("/v3/kv/put", {"key": b64(key), "value": "dg==", "lease": str(lease)})
    return int(answered["header"]["revision"])


def named(prefix: str, after: int) -> WatchRange:
    key = prefix.encode()
    return WatchRange(key, key[:-1] + bytes([key[-1] + 1]), len(key), prefix, after)


@pytest.mark.parametrize("binary", ["default", "alternate"])
async def test_changes_on_a_real_server(binary: str, request: pytest.FixtureRequest) -> None:
    server: EtcdServer = request.getfixturevalue(f"etcd_{binary}")
    before = await put(server, b"watch/old")
    lease = int((await server.call("/v3/lease/grant", {"TTL": 60}))["ID"])
    async with (
        calling_servers(server.endpoint) as calls,
        open_watch(calls, named("watch/", before), ClusterIdTracker()) as watch,
    ):
        first = await put(server, b"watch/a", lease)
        await put(server, b"elsewhere")
        second = await put(server, b"watch/b", lease)
        assert (await _collect(watch, 2))[0] == [Changed(KeyValue("a", b"v", first, first, 1, lease))]
        await server.call("/v3/lease/revoke", {"ID": str(lease)})
        batch = await watch.receive()  # all of it at one revision
        assert {change.key for change in batch.changes} == {"a", "b"}
        assert len(batch.changes) == 2
        assert all(isinstance(change, Removed) and change.revision == batch.revision for change in batch.changes)
        assert batch.revision > second
    # Reopening delivers the missed changes.
    async with (
        calling_servers(server.endpoint) as calls,
        open_watch(calls, named("watch/", first), ClusterIdTracker()) as watch,
    ):
        assert [change.key for changes in await _collect(watch, 3) for change in changes] in (
            ["b", "a", "b"],
            ["b", "b", "a"],
        )


async def _collect(watch: EtcdWatch, number: int) -> list[Sequence[object]]:
    """Collect changes by revision, regardless of batching."""
    found: dict[int, list[object]] = {}
    while sum(map(len, found.values())) < number:
        for change in (await watch.receive()).changes:
            found.setdefault(change.revision, []).append(change)
    return list(found.values())


async def test_compaction_and_lost_data_on_a_real_server() -> None:
    with EtcdServer() as server:
        revisions = [await put(server, b"p/a") for _ in range(5)]
        await server.compact(revisions[3])
        async with calling_servers(server.endpoint) as calls:
            with pytest.raises(_errors.Compacted) as caught:
                async with open_watch(calls, named("p/", revisions[0]), ClusterIdTracker()) as watch:
                    await watch.receive()
            assert (caught.value.revision, caught.value.oldest) == (revisions[0] + 1, revisions[3])
            async with open_watch(calls, named("p/", revisions[3]), ClusterIdTracker()) as watch:
                assert (await watch.receive()).changes[0].revision == revisions[4]
            for same in (False, True):
                clusters = ClusterIdTracker()
                async with open_watch(calls, named("p/", await server.revision()), clusters):
                    after = await server.revision()
                await server.restart(empty=True, same_identity=same)
                if not same:
                    # The new cluster has reached the same revision, so only the cluster ID differs.
                    while await put(server, b"p/a") <= after + 3:
                        pass
                with pytest.raises(_errors.RevisionNotReached):
                    async with open_watch(calls, named("p/", after), clusters):
                        raise AssertionError


async def test_a_server_that_stops_is_killed_or_is_paused(slow_clock: trio.testing.MockClock) -> None:
    with EtcdServer() as server:
        async with calling_servers(server.endpoint, timeout=1, attempt=1) as calls:
            for end in ("terminate", "kill"):
                after = await put(server, b"p/a")
                async with open_watch(calls, named("p/", after), ClusterIdTracker()) as watch:
                    if end == "terminate":
                        await server.terminate()
                    else:
                        server.kill()
                    with pytest.raises(_errors.WatchLost):
                        await watch.receive()
                with real_time(slow_clock), pytest.raises(_errors.StoreUnavailable):
                    async with open_watch(calls, named("p/", after), ClusterIdTracker()):
                        raise AssertionError
                server.launch()
                with real_time(slow_clock):
                    await server.ready()
            after = await put(server, b"p/a")
            async with open_watch(calls, named("p/", after), ClusterIdTracker()) as watch:
                server.pause()
                slow_clock.rate = 1
                with trio.move_on_after(0.3) as quiet:
                    await watch.receive()
                assert quiet.cancelled_caught  # indistinguishable from an idle store
                with pytest.raises(_errors.StoreUnavailable):  # opening a new watch detects the failure
                    async with open_watch(calls, named("p/", after), ClusterIdTracker()):
                        raise AssertionError
                server.resume()
                changed = await put(server, b"p/b")
                assert (await watch.receive()).revision == changed


@pytest.mark.parametrize("cut_after", [None, 60, 400])
async def test_a_connection_that_is_cut_right_after_the_watch_was_created(
    cut_after: int | None, etcd_default: EtcdServer
) -> None:
    after = await put(etcd_default, b"cut/0")
    for number in range(1, 7):
        await put(etcd_default, b"cut/%d" % number)
    seen: list[str] = []
    async with open_proxy(etcd_default.endpoint) as proxy, calling_servers(proxy.endpoint) as calls:
        cut = proxy.cut_answer(cut_after, request=b"/v3/watch")
        while len(seen) < 6:
            try:
                async with open_watch(calls, named("cut/", after), ClusterIdTracker()) as watch:
                    while len(seen) < 6:
                        batch = await watch.receive()
                        seen += [change.key for change in batch.changes]
                        after = batch.revision
            except _errors.WatchLost, _errors.StoreUnavailable:
                await trio.sleep(0.02)
        assert cut.done.is_set()
    assert seen == ["1", "2", "3", "4", "5", "6"]


async def test_watch_skips_members_that_are_down_or_lack_quorum() -> None:
    with EtcdCluster(3) as cluster:
        async with calling_servers(*cluster.endpoints, attempt=1) as calls:
            after = await put(cluster.members[2], b"p/a")
            cluster.members[0].kill()

            async def opens() -> bool:
                try:
                    async with open_watch(calls, named("p/", after), ClusterIdTracker()) as watch:
                        changed = await put(cluster.members[2], b"p/b")
                        return (await watch.receive()).revision >= changed
                except _errors.StoreUnavailable:
                    return False  # the killed member may have been the leader

            await eventually(opens, within=20)
            cluster.members[1].kill()
            with pytest.raises(_errors.StoreUnavailable):  # etcd itself would accept a watch on the last member
                async with open_watch(calls, named("p/", after), ClusterIdTracker()):
                    raise AssertionError


async def test_open_and_close_leak_nothing(etcd_default: EtcdServer) -> None:
    after = await put(etcd_default, b"p/a")

    async def once() -> None:
        async with (
            calling_servers(etcd_default.endpoint) as calls,
            open_watch(calls, named("p/", after), ClusterIdTracker()),
        ):
            pass

    await once()
    files, threads = len(os.listdir("/proc/self/fd")), threading.active_count()
    for _ in range(scaled(10, 100)):
        await once()
    assert len(os.listdir("/proc/self/fd")) <= files
    assert threading.active_count() <= threads
