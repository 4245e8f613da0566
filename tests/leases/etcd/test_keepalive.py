"""Batched lease renewal and quorum confirmation on etcd."""

import itertools
import json
import os
import threading
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager

import hypothesis
import pytest
import trio
import trio.testing
from hypothesis import strategies as st

from actors.testing import eventually
from leases import _errors
from leases._net._endpoint import Endpoint
from leases.etcd._gateway import Gateway
from leases.etcd._keepalive import BODY_LIMIT, MAX_IN_FLIGHT, bodies, keep_alive
from leases.etcd._rpc_client import CallSettings, RpcClient
from tests._scale import scaled
from tests.leases._etcd import EtcdCluster, EtcdServer

from ._fake_server import Peer, Request, answer, b64, calls_to, chunked, header

A, B = Endpoint("a.test", 2379), Endpoint("b.test", 2379)
LEASES = [2**62 + number for number in range(50)]


class FakeLeaseServer:
    """A fake server's leases, Raft term and quorum state."""

    def __init__(self, ids: Sequence[int] = LEASES, ttl: int = 10) -> None:
        self.leases: dict[int, int] = dict.fromkeys(ids, ttl)
        self.term = 2
        self.quorum = True
        self.bodies: list[list[int]] = []
        self.proofs = 0
        self.rename: dict[int, int] = {}  # substitutes lease IDs in replies
        self.silent: set[int] = set()
        self.error_after: int | None = None
        self.busy = self.most_busy = 0
        self.peer = Peer(self.behave)

    async def behave(self, request: Request, stream: trio.abc.Stream) -> None:
        self.busy += 1
        self.most_busy = max(self.busy, self.most_busy)
        await trio.sleep(0.01)
        self.busy -= 1
        if request.path == "/v3/kv/range":
            self.proofs += 1
            if not self.quorum:
                while await stream.receive_some():
                    pass
            await stream.send_all(answer({"header": header(term=self.term)}))
            return
        assert request.path == "/v3/lease/keepalive"
        assert len(request.body) <= BODY_LIMIT
        asked = [json.loads(part + b"}")["ID"] for part in request.body.split(b"}")[:-1]]
        self.bodies.append(asked)
        pieces: list[bytes] = []
        for lease in asked:
            if lease in self.silent:
                continue
            if len(pieces) == self.error_after:
                pieces.append(b'{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: no leader"}}\n')
                break
            result: dict[str, object] = {"header": header(term=self.term), "ID": str(self.rename.get(lease, lease))}
            if self.leases.get(lease, 0) != 0:
                result["TTL"] = str(self.leases[lease])
            pieces.append(json.dumps({"result": result}).encode() + b"\n")
        await stream.send_all(chunked(*pieces))

    @property
    def asked(self) -> list[int]:
        return [lease for body in self.bodies for lease in body]


def kept_by(*lessors: FakeLeaseServer, **settings: float) -> AbstractAsyncContextManager[RpcClient]:
    return calls_to(*(lessor.peer for lessor in lessors), **settings)


async def keep(calls: RpcClient, ids: Sequence[int]) -> dict[int, float]:
    return await keep_alive(calls, ids, quorum_key=b"p/")


# -- requests


@hypothesis.given(st.lists(st.integers(1, 2**63 - 1), unique=True, max_size=200))
def test_request_bodies_are_bounded_and_cover_all_leases(ids: list[int]) -> None:
    made = list(bodies(ids))
    assert all(0 < len(body) <= 512 for _, body in made)
    assert [json.loads(part + b"}")["ID"] for _, body in made for part in body.split(b"}")[:-1]] == ids
    assert [lease for asked, _ in made for lease in asked].__len__() == len(ids)
    for (_, body), (_, following) in itertools.pairwise(made):
        assert len(body) + len(following.partition(b"}")[0]) + 1 > BODY_LIMIT  # batches are as full as possible


async def test_renewals_are_batched_with_one_quorum_read(autojump_clock: trio.testing.MockClock) -> None:
    lessor = FakeLeaseServer()
    async with kept_by(lessor) as calls:
        assert await keep(calls, LEASES) == dict.fromkeys(LEASES, 10.0)
        assert sorted(lessor.asked) == LEASES
        assert (len(lessor.bodies), lessor.proofs) == (3, 1)
        assert 1 < lessor.most_busy <= MAX_IN_FLIGHT
        assert lessor.peer.connections <= MAX_IN_FLIGHT
        assert await keep(calls, [LEASES[0], LEASES[0]]) == {LEASES[0]: 10.0}
        assert len(lessor.bodies[-1]) == 1
        assert await keep(calls, []) == {}
        assert lessor.proofs == 2


async def test_bodies_in_flight_are_bounded(autojump_clock: trio.testing.MockClock) -> None:
    ids = [2**62 + number for number in range(1000)]
    lessor = FakeLeaseServer(ids)
    async with kept_by(lessor) as calls:
        assert len(await keep(calls, ids)) == 1000
    assert lessor.most_busy == MAX_IN_FLIGHT
    assert lessor.peer.connections == MAX_IN_FLIGHT
    assert (len(lessor.bodies), lessor.proofs) == (53, 1)


# -- reply validation


async def test_missing_lease_is_reported_as_gone(autojump_clock: object) -> None:
    lessor = FakeLeaseServer(LEASES[:3])
    lessor.leases[LEASES[1]] = -1  # some servers report a missing lease as -1
    async with kept_by(lessor) as calls:
        assert await keep(calls, LEASES[:4]) == {LEASES[0]: 10, LEASES[1]: 0, LEASES[2]: 10, LEASES[3]: 0}
    assert lessor.bodies == [LEASES[:4], [LEASES[1], LEASES[3]]]  # it was asked twice


async def test_lease_unknown_to_a_new_leader_is_not_reported_lost(autojump_clock: object) -> None:
    lessor = FakeLeaseServer(LEASES[:2])

    async def behave(request: Request, stream: trio.abc.Stream) -> None:
        await lessor.behave(request, stream)
        if request.path == "/v3/lease/keepalive":
            lessor.leases[LEASES[2]] = 10

    lessor.peer.behave = behave
    async with kept_by(lessor) as calls:
        assert await keep(calls, LEASES[:3]) == {LEASES[0]: 10, LEASES[1]: 10}  # the third lease's state is unknown
        assert await keep(calls, LEASES[:3]) == dict.fromkeys(LEASES[:3], 10)


async def test_unanswered_renewal_is_not_reported_as_lease_loss(autojump_clock: object) -> None:
    lessor = FakeLeaseServer()
    lessor.silent = {LEASES[1], LEASES[2]}
    async with kept_by(lessor) as calls:
        assert await keep(calls, LEASES[:4]) == {LEASES[0]: 10, LEASES[3]: 10}
    other = FakeLeaseServer()
    lessor.bodies.clear()
    async with kept_by(lessor, other) as calls:
        assert await keep(calls, LEASES[:4]) == dict.fromkeys(LEASES[:4], 10)  # the next endpoint was asked for them
    assert other.bodies == [[LEASES[1], LEASES[2]]]
    assert other.proofs == 1


async def test_renewals_without_a_quorum_do_not_count(autojump_clock: trio.testing.MockClock) -> None:
    alone, whole = FakeLeaseServer(), FakeLeaseServer()
    alone.quorum = False
    async with kept_by(alone, timeout=3) as calls:
        with pytest.raises(_errors.StoreUnavailable):
            await keep(calls, LEASES[:2])
        assert trio.current_time() == pytest.approx(3, abs=0.1)
    async with kept_by(alone, whole) as calls:
        assert await keep(calls, LEASES[:2]) == dict.fromkeys(LEASES[:2], 10)
    assert whole.bodies == [LEASES[:2]]


async def test_paused_member_does_not_consume_a_short_deadline(autojump_clock: trio.testing.MockClock) -> None:
    paused, whole = FakeLeaseServer(), FakeLeaseServer()

    async def silent(request: Request, stream: trio.abc.Stream) -> None:
        while await stream.receive_some():
            pass

    paused.peer.behave = silent
    async with kept_by(paused, whole) as calls:
        with trio.fail_after(1.25):  # the manager's timeout: a quarter of the minimum TTL
            assert await keep(calls, LEASES) == dict.fromkeys(LEASES, 10)
        started = trio.current_time()
        assert await keep(calls, LEASES) == dict.fromkeys(LEASES, 10)
        assert trio.current_time() - started < 0.2  # the next call uses the endpoint that responded


async def test_renewals_from_another_raft_term_are_ignored(autojump_clock: object) -> None:
    lessor = FakeLeaseServer()

    async def behave(request: Request, stream: trio.abc.Stream) -> None:
        if request.path == "/v3/kv/range" and lessor.proofs == 0:
            lessor.term += 1  # the new leader has not seen the renewal
        await lessor.behave(request, stream)

    lessor.peer.behave = behave
    async with kept_by(lessor) as calls:
        with pytest.raises(_errors.StoreUnavailable):
            await keep(calls, LEASES[:2])
        assert await keep(calls, LEASES[:2]) == dict.fromkeys(LEASES[:2], 10)


async def test_results_before_a_stream_error_count(autojump_clock: object) -> None:
    lessor = FakeLeaseServer()
    lessor.error_after = 2
    async with kept_by(lessor) as calls:
        assert await keep(calls, LEASES[:5]) == dict.fromkeys(LEASES[:2], 10)
    other = FakeLeaseServer()
    async with kept_by(lessor, other) as calls:
        assert await keep(calls, LEASES[:5]) == dict.fromkeys(LEASES[:5], 10)
        assert calls.endpoints()[0] == B  # the failed endpoint is avoided for a while
    lessor.error_after = 0
    async with kept_by(lessor) as calls:
        with pytest.raises(_errors.StoreUnavailable):
            await keep(calls, LEASES[:5])


@pytest.mark.row("channels:A83")
async def test_mismatched_lease_id_resets_the_connection(autojump_clock: object) -> None:
    lessor = FakeLeaseServer()
    async with kept_by(lessor) as calls:
        assert await keep(calls, LEASES[:3]) == dict.fromkeys(LEASES[:3], 10)
        assert (lessor.peer.connections, lessor.peer.open) == (1, 1)
        lessor.rename = {LEASES[1]: 4711}
        with pytest.raises(_errors.StoreUnavailable) as caught:  # the whole reply is discarded
            await keep(calls, LEASES[:3])
        assert "does not match the request" in caught.value.problem
        await eventually(lambda: lessor.peer.open == 0)  # the faulty stream is closed
        lessor.rename = {}
        assert await keep(calls, LEASES[:3]) == dict.fromkeys(LEASES[:3], 10)  # the next renewal succeeds
        assert lessor.peer.connections == 2  # on a new connection
        assert {request.connection for request in lessor.peer.requests[-2:]} == {1}


async def test_mismatch_in_one_request_does_not_affect_others(autojump_clock: object) -> None:
    lessor = FakeLeaseServer()
    lessor.rename = {LEASES[0]: LEASES[1]}  # an id that was asked for, answered twice
    async with kept_by(lessor) as calls:
        kept = await keep(calls, LEASES)
    assert not set(LEASES[:19]) & set(kept)
    assert set(kept) <= set(LEASES[19:])


@pytest.mark.parametrize("body", [b"nonsense", b'{"result":5}\n', b"[]"])
async def test_malformed_renewal_replies(body: bytes, autojump_clock: object) -> None:
    lessor = FakeLeaseServer()

    async def behave(request: Request, stream: trio.abc.Stream) -> None:
        await stream.send_all(answer(body))

    lessor.peer.behave = behave
    async with kept_by(lessor) as calls:
        with pytest.raises(_errors.StoreUnavailable):
            await keep(calls, LEASES[:2])


async def test_cancellation_is_immediate(autojump_clock: trio.testing.MockClock) -> None:
    lessor = FakeLeaseServer()
    lessor.quorum = False
    async with kept_by(lessor) as calls:
        with trio.move_on_after(1) as scope:
            await keep(calls, LEASES)
        assert scope.cancelled_caught
        assert trio.current_time() == pytest.approx(1)


# -- real servers


async def granted(server: EtcdServer, ttl: int, number: int) -> list[int]:
    return [int((await server.call("/v3/lease/grant", {"TTL": ttl}))["ID"]) for _ in range(number)]


@asynccontextmanager
async def calling(*servers: EtcdServer, **settings: float) -> AsyncGenerator[RpcClient]:
    ends = [Endpoint("127.0.0.1", server.port) for server in servers]
    calls = RpcClient(Gateway(), ends, store="etcd", settings=CallSettings(**settings))
    try:
        yield calls
    finally:
        await calls.aclose()


@pytest.mark.parametrize("binary", ["default", "alternate"])
async def test_keepalive_against_a_real_server(binary: str, request: pytest.FixtureRequest) -> None:
    server: EtcdServer = request.getfixturevalue(f"etcd_{binary}")
    ids = await granted(server, 30, 60)
    async with calling(server) as calls:
        await server.call("/v3/lease/revoke", {"ID": str(ids[7])})
        for _ in range(20):  # oversized bodies would be partly lost
            assert await keep(calls, ids) == {lease: 0.0 if lease == ids[7] else 30.0 for lease in ids}


async def test_leases_outlive_a_restart_and_not_the_loss_of_all_data() -> None:
    with EtcdServer() as server:
        ids = await granted(server, 60, 3)
        async with calling(server) as calls:
            await server.restart()
            assert await keep(calls, ids) == dict.fromkeys(ids, 60.0)
            await server.restart(empty=True)
            assert await keep(calls, ids) == dict.fromkeys(ids, 0.0)


async def test_leases_are_kept_alive_by_a_server_that_is_full() -> None:
    with EtcdServer("default", "--quota-backend-bytes", str(16 << 20)) as server:
        ids = await granted(server, 60, 3)
        body = json.dumps({"key": b64(b"k"), "value": b64(b"x" * 1_000_000)}).encode()
        async with calling(server) as calls:
            with pytest.raises(_errors.StoreFull):
                for _ in range(50):
                    await calls.invoke("/v3/kv/put", body, kind="write", operation="put 'k'")
            with pytest.raises(_errors.StoreFull):
                await calls.invoke("/v3/lease/grant", b'{"TTL":60}', kind="write", operation="grant")
            assert await keep(calls, ids) == dict.fromkeys(ids, 60.0)


@pytest.mark.system
async def test_partitioned_member_renews_nothing(slow_clock: trio.testing.MockClock) -> None:
    with EtcdCluster(3) as cluster:
        ids = await granted(cluster.members[0], 60, 2)
        leader = await cluster.leader()
        others = [member for member in cluster.members if member is not leader]
        async with calling(leader, timeout=3) as calls:
            assert await keep(calls, ids) == dict.fromkeys(ids, 60.0)
            slow_clock.rate = 1
            for member in others:
                member.pause()
            with pytest.raises(_errors.StoreUnavailable):
                await keep(calls, ids)
            for member in others:
                member.resume()
        async with calling(*cluster.members) as calls:

            async def kept() -> bool:
                try:
                    return await keep(calls, ids) == dict.fromkeys(ids, 60.0)
                except _errors.StoreUnavailable:
                    return False

            await eventually(kept, within=20)
            # Kill another member. Renewals fail over within the same call.
            member = next(m for m in cluster.members if m.port == calls.endpoints()[0].port)
            member.kill()
            await eventually(kept, within=20)


async def test_open_and_close_leak_nothing(etcd_default: EtcdServer) -> None:
    ids = await granted(etcd_default, 60, 25)

    async def once() -> None:
        async with calling(etcd_default) as calls:
            await keep(calls, ids)

    await once()
    files, threads = len(os.listdir("/proc/self/fd")), threading.active_count()
    for _ in range(scaled(10, 100)):
        await once()
    assert len(os.listdir("/proc/self/fd")) <= files
    assert threading.active_count() <= threads


async def test_batched_renewals_are_cheaper_than_single_ones(etcd_default: EtcdServer) -> None:
    etcd3 = pytest.importorskip("etcd3")
    ids = await granted(etcd_default, 60, 300)
    async with calling(etcd_default) as calls:
        await keep(calls, ids)
        batched = min([await _cpu(calls, ids) for _ in range(5)]) / len(ids)
    client = etcd3.Client("127.0.0.1", etcd_default.port)
    some = ids[:20]

    def alone() -> float:
        started = time.thread_time()
        for lease in some:
            client.lease_keep_alive_once(ID=lease)
        return (time.thread_time() - started) / len(some)

    stock = min([await trio.to_thread.run_sync(alone) for _ in range(3)])
    client.close()
    print(
        f"CPU per renewal: {batched * 1e6:.0f} us in a batch, {stock * 1e6:.0f} us alone: {stock / batched:.0f} times"
    )
    assert stock / batched > 15


async def _cpu(calls: RpcClient, ids: Sequence[int]) -> float:
    started = time.thread_time()
    await keep(calls, ids)
    return time.thread_time() - started
