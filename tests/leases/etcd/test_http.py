"""The native HTTP/1.1 connection and the JSON stream parser. See also test_transports.py."""

import json
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager

import hypothesis
import pytest
import trio
import trio.testing
from hypothesis import strategies as st
from trio.testing import memory_stream_pair

from leases._net._endpoint import Endpoint
from leases.etcd._http import H11Connection
from leases.etcd._json_stream import InvalidJsonStream, JsonSplitter, split_objects
from leases.etcd._protocol import SentUnanswered

from ._fake_server import Peer, answer, chunked, sending

ENDPOINT = Endpoint("etcd.test", 2379)


@asynccontextmanager
async def connected(peer: Peer, **options: int) -> AsyncGenerator[H11Connection]:
    async with trio.open_nursery() as nursery:
        stream = await peer.dial(nursery)(ENDPOINT)
        connection = H11Connection(stream, ENDPOINT, **options)
        yield connection
        await connection.aclose()
        nursery.cancel_scope.cancel()


async def test_fragmented_response_is_reassembled() -> None:
    async def behave(request: object, stream: trio.abc.Stream) -> None:
        for byte in b"HTTP/1.1 100 Continue\r\n\r\n" + chunked(b"a" * 20, b"b"):
            await stream.send_all(bytes([byte]))

    async with connected(Peer(behave)) as connection:
        assert await connection.call("/v3/x", b"{}", None) == b"a" * 20 + b"b"
        assert connection.reusable


async def test_failure_on_a_reused_connection_is_flagged() -> None:
    async with connected(Peer(sending(answer(b"one"), b""))) as connection:
        await connection.call("/v3/x", b"{}", None)
        await connection._stream.aclose()
        with pytest.raises(SentUnanswered) as caught:
            await connection.call("/v3/x", b"{}", None)
        assert caught.value.reused
        assert caught.value.error is None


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


async def test_a_pooled_connection_over_memory_is_never_called_stale() -> None:
    ours, _ = memory_stream_pair()
    assert not H11Connection(ours, ENDPOINT).stale()


# -- objects in a stream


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
