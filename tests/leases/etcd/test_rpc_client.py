"""Endpoint failover, retries, timeouts and error reporting."""

import logging
import random
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from functools import partial

import hypothesis
import pytest
import trio
import trio.testing
from hypothesis import strategies as st

from actors.testing import eventually
from leases import _errors
from leases._errors import NotSent
from leases._net._endpoint import Endpoint
from leases.etcd._gateway import Gateway
from leases.etcd._http import PooledConnection
from leases.etcd._protocol import CONCURRENCY, CallKind, HttpStatusError, ResponseTooLarge, SentUnanswered
from leases.etcd._rpc_client import MAX_BACKOFF, CallSettings, EndpointSelector, RpcClient
from tests._clocks import real_time
from tests.leases._etcd import EtcdCluster, EtcdServer

from ._fake_server import b64, refusal

A, B, C = (Endpoint(name, 2379) for name in ("a.test", "b.test", "c.test"))

LEADER_LOST = refusal(503, 14, "etcdserver: leader changed")
NO_SPACE = refusal(429, 8, "etcdserver: mvcc: database space exceeded")


class ScriptedTransport:
    """A transport with a scripted reply per endpoint: bytes, an exception, or None to hang."""

    def __init__(self, **answers: object) -> None:
        self.answers: dict[str, object] = answers
        self.asked: list[str] = []
        self.tokens: list[str | None] = []
        self.resets = 0
        self.busy = self.most_busy = 0

    async def call(
        self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, token: str | None, deadline: float
    ) -> bytes:
        self.asked.append(endpoint.host[0])
        self.tokens.append(token)
        self.busy += 1
        self.most_busy = max(self.busy, self.most_busy)
        try:
            with trio.CancelScope(deadline=deadline):
                answer = self.answers[endpoint.host[0]]
                if callable(answer):
                    answer = await answer()
                if answer is None:
                    await trio.sleep_forever()
                await trio.lowlevel.checkpoint()
                if isinstance(answer, BaseException):
                    raise answer
                assert isinstance(answer, bytes)
                return answer
            raise SentUnanswered("no answer in time")
        finally:
            self.busy -= 1

    @asynccontextmanager
    async def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, token: str | None, deadline: float
    ) -> AsyncGenerator[PooledConnection]:
        answer = await self.call(endpoint, path, body, kind="read", token=token, deadline=deadline)

        class One:
            async def receive(self) -> bytes:
                return answer

        yield One()

    async def reset(self, endpoint: Endpoint) -> None:
        self.resets += 1

    async def aclose(self) -> None:
        pass


def calls_over(transport: ScriptedTransport, *endpoints: Endpoint, **settings: float) -> RpcClient:
    return RpcClient(transport, endpoints or (A,), store="etcd", settings=CallSettings(**settings), seed=1)


async def ask(calls: RpcClient, kind: CallKind = "read") -> bytes:
    return await calls.invoke("/v3/kv/range", b"{}", kind=kind, operation="get 'k'")


class ReplySequence:
    """A sequence of replies whose last one repeats."""

    def __init__(self, *answers: object) -> None:
        self.answers = list(answers)

    async def __call__(self) -> object:
        return self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]


# -- endpoint selection


async def test_calls_stay_with_the_endpoint_that_answers(autojump_clock: trio.testing.MockClock) -> None:
    transport = ScriptedTransport(a=NotSent("refused"), b=b"ok", c=b"ok")
    calls = calls_over(transport, A, B, C)
    for _ in range(3):
        assert await ask(calls) == b"ok"
    assert transport.asked == ["a", "b", "b", "b"]
    transport.answers["a"] = b"ok"
    await trio.sleep(60)
    await ask(calls)
    assert transport.asked[4:] == ["b"]  # no automatic failback
    transport.answers["b"] = NotSent("refused")
    await ask(calls)
    assert transport.asked[5:] == ["b", "c"]


@pytest.mark.parametrize("kind", ["write", "read", "keepalive", "admin"])
async def test_unsent_request_fails_over(kind: CallKind, autojump_clock: object) -> None:
    transport = ScriptedTransport(a=NotSent("refused"), b=b"ok")
    assert await ask(calls_over(transport, A, B), kind) == b"ok"
    assert transport.asked == ["a", "b"]


@pytest.mark.parametrize("kind", ["read", "keepalive"])
@pytest.mark.parametrize("failure", [SentUnanswered("closed"), LEADER_LOST])
async def test_reads_fail_over(kind: CallKind, failure: Exception, autojump_clock: object) -> None:
    transport = ScriptedTransport(a=failure, b=b"ok")
    assert await ask(calls_over(transport, A, B), kind) == b"ok"
    assert transport.asked == ["a", "b"]


@pytest.mark.parametrize("kind", ["write", "admin"])
@pytest.mark.parametrize("failure", [SentUnanswered("closed"), SentUnanswered("closed", reused=True), LEADER_LOST])
async def test_a_write_that_was_sent_is_never_repeated(
    kind: CallKind, failure: Exception, autojump_clock: object
) -> None:
    transport = ScriptedTransport(a=failure, b=b"ok")
    calls = calls_over(transport, A, B)
    with pytest.raises(_errors.OutcomeUnknown) as caught:
        await ask(calls, kind)
    assert transport.asked == ["a"]
    assert caught.value.operation == "get 'k'"
    assert caught.value.__cause__ is failure
    transport.answers["a"] = b"ok"
    await ask(calls, kind)
    # A stale connection does not imply a failed endpoint.
    reused = isinstance(failure, SentUnanswered) and failure.reused
    assert transport.asked == (["a", "a"] if reused else ["a", "b"])


async def test_read_on_a_stale_connection_retries_the_same_endpoint(autojump_clock: object) -> None:
    transport = ScriptedTransport(a=ReplySequence(SentUnanswered("closed", reused=True), b"ok"), b=b"other")
    assert await ask(calls_over(transport, A, B)) == b"ok"
    assert transport.asked == ["a", "a"]
    assert transport.resets == 1  # so the retry does not hit another stale connection
    assert trio.current_time() == 0


async def test_attempts_per_endpoint_are_bounded(autojump_clock: trio.testing.MockClock) -> None:
    transport = ScriptedTransport(a=NotSent("refused"), b=SentUnanswered("closed"), c=LEADER_LOST)
    with pytest.raises(_errors.StoreUnavailable) as caught:
        await ask(calls_over(transport, A, B, C))
    assert len(transport.asked) == 9
    assert set(transport.asked[:3]) == {"a", "b", "c"}
    assert set(caught.value.endpoints) == {"a.test:2379", "b.test:2379", "c.test:2379"}
    assert "a.test:2379: refused" in str(caught.value)
    assert 0 < trio.current_time() < 0.5  # with a pause after each round


async def test_an_endpoint_that_failed_is_tried_last_for_a_while(autojump_clock: trio.testing.MockClock) -> None:
    transport = ScriptedTransport(a=NotSent("refused"), b=NotSent("refused"))
    calls = calls_over(transport, A, B)
    with pytest.raises(_errors.StoreUnavailable):
        await ask(calls)
    transport.answers["a"] = transport.answers["b"] = b"ok"
    transport.asked.clear()
    assert await ask(calls) == b"ok"  # endpoints are tried even if all are marked down


# -- timeouts


async def test_call_has_its_own_timeout(autojump_clock: trio.testing.MockClock) -> None:
    for kind, error in (("write", _errors.OutcomeUnknown), ("read", _errors.StoreUnavailable)):
        started = trio.current_time()
        with pytest.raises(error):
            await ask(calls_over(ScriptedTransport(a=None), timeout=4), kind)  # type: ignore[arg-type]
        assert trio.current_time() - started == pytest.approx(4)


async def test_caller_deadline_cancels_the_call(autojump_clock: trio.testing.MockClock) -> None:
    with trio.move_on_after(1) as scope:
        await ask(calls_over(ScriptedTransport(a=None, b=None), A, B))
    assert scope.cancelled_caught
    assert trio.current_time() == pytest.approx(1)


async def test_hung_endpoint_leaves_time_for_failover(autojump_clock: trio.testing.MockClock) -> None:
    transport = ScriptedTransport(a=None, b=b"ok")
    assert await ask(calls_over(transport, A, B, attempt=2)) == b"ok"
    assert trio.current_time() == pytest.approx(2)
    transport = ScriptedTransport(a=None, b=b"ok")
    assert await ask(calls_over(transport, A, B, beat=1), "keepalive") == b"ok"
    assert trio.current_time() == pytest.approx(3)


async def test_hung_endpoint_gets_half_of_a_short_deadline(autojump_clock: trio.testing.MockClock) -> None:
    for kind in ("read", "keepalive"):
        with trio.fail_after(1):
            assert await ask(calls_over(ScriptedTransport(a=None, b=b"ok"), A, B), kind) == b"ok"  # type: ignore[arg-type]
    assert trio.current_time() == pytest.approx(1)


async def test_caller_timeout_puts_a_hung_endpoint_in_backoff(
    autojump_clock: trio.testing.MockClock,
) -> None:
    transport = ScriptedTransport(a=None, b=b"ok")
    calls = calls_over(transport, A, B)
    for patience, first in ((0.1, A), (1, B)):  # the first timeout is too short to mark the endpoint down
        with trio.move_on_after(patience) as scope:
            await ask(calls, "write")
        assert scope.cancelled_caught
        assert calls.endpoints()[0] == first
    with trio.CancelScope() as scope:
        scope.cancel()
        await ask(calls, "write")
    assert calls.endpoints()[0] == B


async def test_call_kinds_do_not_block_each_other(autojump_clock, monkeypatch) -> None:
    transport = ScriptedTransport(a=None)
    monkeypatch.setitem(CONCURRENCY, "write", 3)
    calls = calls_over(transport, timeout=4)
    errors: list[Exception] = []

    async def write() -> None:
        try:
            await ask(calls, "write")
        except Exception as error:
            errors.append(error)

    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(write)
        await trio.sleep(1)
        assert transport.most_busy == 3
        transport.answers["a"] = b"ok"
        for kind in ("read", "keepalive", "admin"):
            assert await ask(calls, kind) == b"ok"  # type: ignore[arg-type]
        assert trio.current_time() == pytest.approx(1)
    # Three calls were sent. Two timed out waiting for a slot and had no effect.
    kinds = sorted(type(error).__name__ for error in errors)
    assert kinds == ["OutcomeUnknown"] * 3 + ["StoreUnavailable"] * 2
    assert await ask(calls, "write") == b"ok"  # all slots are free again


async def test_queueing_does_not_count_against_the_timeout(autojump_clock, monkeypatch) -> None:
    async def slow() -> bytes:
        await trio.sleep(3)
        return b"ok"

    monkeypatch.setitem(CONCURRENCY, "write", 2)
    calls = calls_over(ScriptedTransport(a=slow), timeout=4)
    async with trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(ask, calls, "write")
    assert trio.current_time() == pytest.approx(30)


async def test_canceled_call_frees_its_slot(autojump_clock, monkeypatch) -> None:
    transport = ScriptedTransport(a=None)
    monkeypatch.setitem(CONCURRENCY, "read", 1)
    calls = calls_over(transport)
    for _ in range(3):
        with trio.move_on_after(0.1):
            await ask(calls)
    transport.answers["a"] = b"ok"
    assert await ask(calls) == b"ok"


# -- error classification


async def test_definitive_error_is_not_retried(autojump_clock: object) -> None:
    for kind in ("read", "write"):
        transport = ScriptedTransport(a=NO_SPACE, b=b"ok")
        with pytest.raises(_errors.StoreFull):
            await ask(calls_over(transport, A, B), kind)  # type: ignore[arg-type]
        assert transport.asked == ["a"]


async def test_oversized_response_is_not_retried(autojump_clock: object) -> None:
    for kind, error in (("read", _errors.ServerError), ("write", _errors.OutcomeUnknown)):
        transport = ScriptedTransport(a=ResponseTooLarge(100), b=b"ok")
        with pytest.raises(error):
            await ask(calls_over(transport, A, B), kind)  # type: ignore[arg-type]
        assert transport.asked == ["a"]


async def test_error_common_to_all_endpoints_is_raised(autojump_clock: object) -> None:
    certificate = _errors.CertificateRefused("a.test:2379", "expired")
    stranger = _errors.NotAStore("a.test:2379", "it does not answer in HTTP/1.1")
    for kind in ("read", "write"):
        for failure, error in (
            (NotSent("expired", certificate), _errors.CertificateRefused),
            (SentUnanswered("garbage", error=stranger), _errors.NotAStore),
            (HttpStatusError(404, b"404 page not found\n"), _errors.NotAStore),
        ):
            with pytest.raises(error):
                await ask(calls_over(ScriptedTransport(a=failure, b=failure), A, B), kind)  # type: ignore[arg-type]
            # With one that is only down there is hope.
            for one, other in ((failure, NotSent("refused")), (NotSent("refused"), failure)):
                with pytest.raises(_errors.StoreUnavailable):
                    await ask(calls_over(ScriptedTransport(a=one, b=other), A, B), kind)  # type: ignore[arg-type]
            assert await ask(calls_over(ScriptedTransport(a=failure, b=b"ok"), A, B), kind) == b"ok"  # type: ignore[arg-type]


async def test_endpoint_warnings_are_rate_limited(autojump_clock: object, caplog: pytest.LogCaptureFixture) -> None:
    calls = calls_over(ScriptedTransport(a=NotSent("refused"), b=NotSent("refused")), A, B)
    with caplog.at_level(logging.WARNING, "tenure.leases.etcd"):
        for _ in range(5):
            with pytest.raises(_errors.StoreUnavailable):
                await ask(calls)
        assert len(caplog.records) == 2
        await trio.sleep(31)
        with pytest.raises(_errors.StoreUnavailable):
            await ask(calls)
        assert len(caplog.records) == 4
    record = caplog.records[0]
    assert (record.endpoint, record.problem, record.store) == ("a.test:2379", "refused", "etcd")  # type: ignore[attr-defined]


async def test_first_success_after_an_outage_is_logged_for_each_failed_endpoint(autojump_clock, caplog) -> None:
    caplog.set_level(logging.INFO, "tenure.leases.etcd")
    calls = calls_over(transport := ScriptedTransport(a=NotSent("refused"), b=NotSent("refused")), A, B)
    with pytest.raises(_errors.StoreUnavailable):
        await ask(calls)
    await trio.sleep_until(20)
    transport.answers["b"] = b"{}"
    await ask(calls)
    await ask(calls)
    assert caplog.messages[2:] == [
        "Requests to etcd work again, through endpoint b.test:2379 instead of a.test:2379, "
        "20.0 s after the first failure",
        "Endpoint b.test:2379 of etcd works again, 20.0 s after the first failure",
    ]


# -- one endpoint, streams


async def test_call_pinned_to_an_endpoint_does_not_fail_over(autojump_clock: object) -> None:
    transport = ScriptedTransport(a=NotSent("refused"), b=b"ok")
    calls = calls_over(transport, A, B)
    with pytest.raises(_errors.StoreUnavailable) as caught:
        await calls.invoke_at(A, "/v3/kv/range", b"{}", kind="read", operation="get 'k'")
    assert transport.asked == ["a"]
    assert caught.value.endpoints == ("a.test:2379",)
    assert calls.endpoints() == [B, A]
    assert await calls.invoke_at(B, "/v3/kv/range", b"{}", kind="read", operation="get 'k'") == b"ok"


async def test_a_stream_is_opened_or_refused(autojump_clock: object) -> None:
    denied = refusal(403, 7, "etcdserver: permission denied")
    transport = ScriptedTransport(a=b"data", b=NotSent("refused"), c=denied)
    calls = calls_over(transport, A, B, C)
    async with calls.stream(A, "/v3/watch", b"{}", operation="watching 'p/'") as chunks:
        assert await chunks.receive() == b"data"
        with pytest.raises(ValueError, match="mine"):  # an exception from the block is not an RPC failure
            async with calls.stream(A, "/v3/watch", b"{}", operation="watching 'p/'"):
                raise ValueError("mine")
    for endpoint, error in ((B, _errors.StoreUnavailable), (C, _errors.PermissionRefused)):
        with pytest.raises(error):
            async with calls.stream(endpoint, "/v3/watch", b"{}", operation="watching 'p/'"):
                raise AssertionError


# -- the rotation


def in_backoff(rotation, now):
    return [endpoint for endpoint, health in rotation._states.items() if health.until > now]


@hypothesis.given(st.lists(st.tuples(st.sampled_from("abc"), st.booleans(), st.floats(0, 3)), max_size=60))
def test_endpoint_selector_invariants(events: list[tuple[str, bool, float]]) -> None:
    ends = {"a": A, "b": B, "c": C}
    rotation, now = EndpointSelector((A, B, C, A), random.Random(0)), 0.0
    for name, good, wait in events:
        now += wait
        if good:
            rotation.succeeded(ends[name])
            assert ends[name] not in in_backoff(rotation, now)
        else:
            rotation.failed(ends[name], now)
            assert ends[name] in in_backoff(rotation, now)
            assert ends[name] not in in_backoff(rotation, now + MAX_BACKOFF)
        order = rotation.order(now)
        assert sorted(order, key=str) == [A, B, C]
        down = in_backoff(rotation, now)
        assert [end in down for end in order] == sorted(end in down for end in order)  # healthy endpoints come first
        if not good and len(down) < 3:
            assert rotation.order(now)[0] != ends[name]
    with pytest.raises(ValueError):
        EndpointSelector((), random.Random(0))


def test_concurrent_failures_count_once() -> None:
    rotation = EndpointSelector((A, B), random.Random(0))
    for _ in range(16):
        rotation.failed(A, 0.0)
    assert A not in in_backoff(rotation, 0.2)
    for number in range(1, 10):
        rotation.failed(A, number * 10.0)
    assert A in in_backoff(rotation, 92.4)


# -- real servers


async def put(calls: RpcClient, key: bytes, value: bytes = b"v") -> bytes:
    body = f'{{"key":"{b64(key)}","value":"{b64(value)}"}}'.encode()
    return await calls.invoke("/v3/kv/put", body, kind="write", operation=f"put {key.decode()!r}")


async def get(calls: RpcClient, key: bytes) -> bytes:
    return await calls.invoke("/v3/kv/range", f'{{"key":"{b64(key)}"}}'.encode(), kind="read", operation="get")


def endpoint_of(server: EtcdServer) -> Endpoint:
    return Endpoint("127.0.0.1", server.port)


@asynccontextmanager
async def calling(*endpoints: Endpoint, **settings: float) -> AsyncGenerator[RpcClient]:
    calls = RpcClient(Gateway(), endpoints, store="etcd", settings=CallSettings(**settings))
    try:
        yield calls
    finally:
        await calls.aclose()


async def test_a_server_that_is_killed_paused_and_started_again(slow_clock: trio.testing.MockClock) -> None:
    with EtcdServer() as server:
        async with calling(endpoint_of(server), timeout=0.5) as calls:
            await put(calls, b"k")
            # Killed: refused at once, and known to have had no effect.
            server.kill()
            with real_time(slow_clock), pytest.raises(_errors.StoreUnavailable):
                await put(calls, b"k")
            server.launch()
            with real_time(slow_clock):
                await server.ready()
            await put(calls, b"k")  # the pooled connection was detected as dead
            # Paused: the kernel accepts the bytes, but no reply comes.
            server.pause()
            with real_time(slow_clock), pytest.raises(_errors.OutcomeUnknown):
                await put(calls, b"k")
            with real_time(slow_clock), pytest.raises(_errors.StoreUnavailable):
                await get(calls, b"k")
            server.resume()
            await eventually(partial(_answers, calls), within=10)


async def _answers(calls: RpcClient) -> bool:
    try:
        await get(calls, b"k")
    except _errors.StoreUnavailable:
        return False
    return True


async def test_calls_continue_with_one_of_three_members_down() -> None:
    with EtcdCluster(3) as cluster:
        ends = [endpoint_of(member) for member in cluster.members]
        async with calling(*ends, timeout=20, attempt=1) as calls:
            await put(calls, b"k")
            for harm in (EtcdServer.pause, EtcdServer.kill):
                member = next(m for m in cluster.members if endpoint_of(m) == calls.endpoints()[0])
                harm(member)
                await get(calls, b"k")
                assert calls.endpoints()[0] != endpoint_of(member)
                await put(calls, b"k")  # uses the same endpoint as the read
                if member.running:
                    member.resume()
                else:
                    member.launch()
                await cluster.ready()


async def test_a_cluster_without_a_quorum_is_unavailable_within_the_limit(slow_clock: trio.testing.MockClock) -> None:
    with EtcdCluster(3) as cluster:
        async with calling(*map(endpoint_of, cluster.members), timeout=2, attempt=0.5) as calls:
            await put(calls, b"k")
            for member in cluster.members[1:]:
                member.kill()
            with real_time(slow_clock), trio.fail_after(10):
                with pytest.raises(_errors.StoreUnavailable):
                    await get(calls, b"k")
                with pytest.raises(_errors.OutcomeUnknown):
                    await put(calls, b"k")


async def test_server_without_the_json_gateway_is_rejected() -> None:
    with EtcdServer("default", "--enable-grpc-gateway=false") as server:
        async with calling(endpoint_of(server)) as calls:
            for call in (get, put):
                with pytest.raises(_errors.NotAStore):
                    await call(calls, b"k")  # type: ignore[operator]
