"""HTTP/1.1 handling of valid, malformed, slow and missing responses."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import hypothesis
import pytest
import trio
import trio.testing
from hypothesis import strategies as st
from trio.testing import memory_stream_pair

from leases import _errors
from leases._net._endpoint import Endpoint
from leases._net._errors import NotSent
from leases.etcd._http import MAX_ERROR_SIZE, H11Connection
from leases.etcd._json_stream import InvalidJsonStream, JsonSplitter, split_objects
from leases.etcd._protocol import HttpStatusError, ResponseTooLarge, SentUnanswered

from ._fake_server import Peer, answer, chunked, sending

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable

ENDPOINT = Endpoint("etcd.test", 2379)


@asynccontextmanager
async def connected(peer: Peer, **options: int) -> AsyncGenerator[H11Connection, None]:
    async with trio.open_nursery() as nursery:
        stream = await peer.dial(nursery)(ENDPOINT)
        connection = H11Connection(stream, ENDPOINT, **options)
        yield connection
        await connection.aclose()
        nursery.cancel_scope.cancel()


async def raw(data: bytes, *, close: bool = True, **options: int) -> Exception | bytes:
    """Make a call to a peer that sends these bytes and disconnects."""

    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(data)
        if close:
            await stream.aclose()

    async with connected(Peer(behave), **options) as connection:
        try:
            return await connection.call("/v3/x", b"{}", None)
        except Exception as error:
            assert not connection.reusable or isinstance(error, HttpStatusError)
            return error


async def test_sequential_requests_share_a_connection() -> None:
    peer = Peer(sending(answer(b"one"), chunked(b"t", b"wo"), answer(b"")))
    async with connected(peer) as connection:
        assert await connection.call("/v3/kv/range", b'{"key":"YQ=="}', "secret.1") == b"one"
        assert connection.reusable
        assert await connection.call("/v3/kv/put", b"", None) == b"two"
        assert await connection.call("/v3/kv/put", b"{}", None) == b""
        assert connection.reusable
        assert connection.calls == 3
    first, second, _ = peer.requests
    assert (first.path, first.body) == ("/v3/kv/range", b'{"key":"YQ=="}')
    assert first.headers["host"] == "etcd.test:2379"
    assert first.headers["authorization"] == "secret.1"
    assert first.headers["content-type"] == "application/json"
    assert "authorization" not in second.headers
    assert second.body == b""
    assert peer.connections == 1


async def test_an_error_keeps_the_connection() -> None:
    body = b'{"code":16,"message":"etcdserver: invalid auth token"}'  # of etcd 3.6
    async with connected(Peer(sending(answer(body, "401 Unauthorized"), answer(b"ok")))) as connection:
        with pytest.raises(HttpStatusError) as caught:
            await connection.call("/v3/kv/put", b"{}", "secret.1")
        assert (caught.value.status, caught.value.body) == (401, body)
        assert "secret" not in repr(caught.value)
        assert "token" not in str(caught.value)
        assert connection.reusable
        assert await connection.call("/v3/kv/put", b"{}", None) == b"ok"


async def test_fragmented_response_is_reassembled() -> None:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        for byte in b"HTTP/1.1 100 Continue\r\n\r\n" + chunked(b"a" * 20, b"b"):
            await stream.send_all(bytes([byte]))

    async with connected(Peer(behave)) as connection:
        assert await connection.call("/v3/x", b"{}", None) == b"a" * 20 + b"b"
        assert connection.reusable


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"", "closed before the response"),
        (b"HTT", "closed in the middle"),
        (b"HTTP/1.1 200 OK\r\nContent-Le", "closed in the middle"),
        (answer(b"whole")[:-1], "closed in the middle"),
        (chunked(b"piece", end=False), "closed in the middle"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "not valid HTTP"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab", "not valid HTTP"),
        (b"HTTP/1.1 200 OK\r\nX: " + b"x" * 100_000, "not valid HTTP"),
        (b"HTTP/1.1 102 Processing\r\n\r\n" * 20, "not valid HTTP"),
    ],
)
async def test_truncated_or_malformed_response_has_unknown_outcome(data: bytes, problem: str) -> None:
    error = await raw(data, close=len(data) < 1000)
    assert isinstance(error, SentUnanswered)
    assert problem in error.problem
    assert error.error is None
    assert not error.reused


@pytest.mark.parametrize(
    "data", [b"-ERR unknown command\r\n", b"\x00\x00\x06\x04\x00\x00\x00\x00\x00", b"SSH-2.0-x\r\n"]
)
async def test_non_http_server_is_not_a_store(data: bytes) -> None:
    for close in (True, False):
        error = await raw(data + b"\n" * 20, close=close)
        assert isinstance(error, SentUnanswered)
        assert isinstance(error.error, _errors.NotAStore)
        assert error.error.endpoint == "etcd.test:2379"


async def test_response_size_is_bounded() -> None:
    for data in (answer(b"x" * 101), chunked(b"x" * 60, b"x" * 41)):
        error = await raw(data, close=False, max_response_size=100)
        assert isinstance(error, ResponseTooLarge)
        assert error.limit == 100
    assert await raw(answer(b"x" * 100), close=False, max_response_size=100) == b"x" * 100


async def test_error_body_is_truncated() -> None:
    error = await raw(answer(b"e" * (MAX_ERROR_SIZE + 1), "500 Internal Server Error"), close=False)
    assert isinstance(error, HttpStatusError)
    assert error.body == b"e" * MAX_ERROR_SIZE


@pytest.mark.parametrize(
    "data",
    [
        answer(b"last", "200 OK", "Connection: close"),
        b"HTTP/1.0 200 OK\r\n\r\nlast",
        answer(b"last") + b"HTTP/1.1 200 OK\r\n",  # unsolicited trailing data
    ],
)
async def test_connection_closed_by_its_response_is_not_reused(data: bytes) -> None:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(data)
        await stream.aclose()

    async with connected(Peer(behave)) as connection:
        assert await connection.call("/v3/x", b"{}", None) == b"last"
        assert not connection.reusable


async def test_failure_on_a_reused_connection_is_flagged() -> None:
    async with connected(Peer(sending(answer(b"one"), b""))) as connection:
        await connection.call("/v3/x", b"{}", None)
        await connection._stream.aclose()
        with pytest.raises(SentUnanswered) as caught:
            await connection.call("/v3/x", b"{}", None)
        assert caught.value.reused
        assert caught.value.error is None


async def test_garbage_after_valid_responses_is_not_a_wrong_server() -> None:
    async with connected(Peer(sending(answer(b"one"), b"garbage\r\n\r\n"))) as connection:
        await connection.call("/v3/x", b"{}", None)
        with pytest.raises(SentUnanswered) as caught:
            await connection.call("/v3/x", b"{}", None)
        assert caught.value.error is None
        assert not caught.value.reused


async def test_invalid_token_is_not_sent() -> None:
    peer = Peer(sending(answer(b"one")))
    async with connected(peer) as connection:
        with pytest.raises(NotSent) as caught:
            await connection.call("/v3/x", b"{}", "se\r\ncret")
        assert "cret" not in str(caught.value)
        assert not connection.sent
        assert not connection.reusable
    assert peer.requests == []


async def test_a_cancelled_call_leaves_the_connection_unusable(autojump_clock: trio.testing.MockClock) -> None:
    async with connected(Peer(sending())) as connection:
        with trio.move_on_after(1) as scope:
            await connection.call("/v3/x", b"{}", None)
        assert scope.cancelled_caught
        assert connection.sent
        assert not connection.reusable


async def test_streaming_response_is_received_incrementally() -> None:
    go = trio.Event()

    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(chunked(b"one", end=False))
        await go.wait()
        await stream.send_all(b"3\r\ntwo\r\n0\r\n\r\n")

    async with connected(Peer(behave)) as connection:
        await connection.open("/v3/watch", b"{}", None)
        assert await connection.receive() == b"one"
        with trio.move_on_after(0.01) as scope:
            await connection.receive()
        assert scope.cancelled_caught
        go.set()
        assert await connection.receive() == b"two"  # nothing was lost
        assert await connection.receive() == b""
        assert await connection.receive() == b""


async def test_broken_streaming_response() -> None:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        await stream.send_all(chunked(b"one", end=False))
        await stream.aclose()

    async with connected(Peer(behave)) as connection:
        await connection.open("/v3/watch", b"{}", None)
        assert await connection.receive() == b"one"
        with pytest.raises(SentUnanswered):
            await connection.receive()


async def test_streaming_request_can_be_rejected() -> None:
    async with connected(Peer(sending(answer(b"no", "403 Forbidden")))) as connection:
        with pytest.raises(HttpStatusError) as caught:
            await connection.open("/v3/watch", b"{}", None)
        assert (caught.value.status, caught.value.body) == (403, b"no")


async def test_a_pooled_connection_over_memory_is_never_called_stale() -> None:
    ours, _ = memory_stream_pair()
    assert not H11Connection(ours, ENDPOINT).stale()


# ---------------------------------------------------------------- objects in a stream


OBJECTS = st.lists(
    st.dictionaries(
        st.text(max_size=4),
        st.one_of(st.integers(), st.text(), st.lists(st.dictionaries(st.text(), st.none(), max_size=2), max_size=2)),
        max_size=3,
    ),
    min_size=1,
    max_size=5,
)


@hypothesis.given(OBJECTS, st.sampled_from(["\n", "", " ", "\n\n", "\r\n"]), st.lists(st.integers(1, 30)))
def test_objects_are_split_at_any_chunk_boundary(objects: list[dict[str, object]], seam: str, cuts: list[int]) -> None:
    data = seam.join(json.dumps(one) for one in objects).encode() + seam.encode()
    splitter, found, at = JsonSplitter(1 << 20), list[bytes](), 0
    for cut in [*cuts, len(data)]:
        found += splitter.feed(data[at : at + cut])
        at += cut
    assert [json.loads(one) for one in found] == objects
    assert [json.loads(one) for one in split_objects(data)] == objects


@pytest.mark.parametrize("split", [split_objects, lambda data: JsonSplitter(100).feed(data)])
def test_non_object_json_is_rejected(split: Callable[[bytes], list[bytes]]) -> None:
    for data in (b"nonsense\n", b'[{"a":1}]\n', b'{"a":1}}{{"b":2}\n'):
        with pytest.raises(InvalidJsonStream):
            split(data)


def test_streamed_json_object_size_is_limited() -> None:
    splitter = JsonSplitter(100)
    assert splitter.feed(b'{"a":"' + b"x" * 90) == []
    with pytest.raises(InvalidJsonStream):
        splitter.feed(b"x" * 20)
