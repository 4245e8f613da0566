"""The WebSocket fast path matches wsproto."""

from contextlib import suppress

import pytest
from hypothesis import given, strategies as st
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, BytesMessage, CloseConnection, Event, Ping, Pong, Request, TextMessage

from transport.link._frames import Frames, masked

SIZES = st.sampled_from((0, 1, 125, 126, 127, 600, 65535, 65536, 70000))
MESSAGES = SIZES.map(lambda size: BytesMessage(data=bytes(index % 251 for index in range(size))))
EVENTS = MESSAGES | st.sampled_from(
    (
        Ping(payload=b"ping"),
        Pong(payload=b""),
        TextMessage(data="text"),
        BytesMessage(data=b"a", message_finished=False),
        BytesMessage(data=b"z"),
        CloseConnection(code=1000, reason="end"),
    )
)


def pair(kind: ConnectionType, ours: WSConnection) -> WSConnection:
    """Return the library's peer connection after the handshake."""
    other = WSConnection(ConnectionType.SERVER if kind is ConnectionType.CLIENT else ConnectionType.CLIENT)
    client, server = (ours, other) if kind is ConnectionType.CLIENT else (other, ours)
    server.receive_data(client.send(Request(host="x", target="/")))
    assert [type(event) for event in server.events()] == [Request]
    client.receive_data(server.send(AcceptConnection()))
    assert [type(event) for event in client.events()] == [AcceptConnection]
    return other


def shape(events: list[Event]) -> list[tuple[object, ...]]:
    """Return the events with fragmented messages reassembled."""
    found: list[tuple[object, ...]] = []
    part = b""
    for event in events:
        if isinstance(event, BytesMessage):
            part += event.data
            if event.message_finished:
                found.append((BytesMessage, part))
                part = b""
        elif isinstance(event, TextMessage):
            found.append((TextMessage, event.data))
        elif isinstance(event, CloseConnection):
            found.append((CloseConnection, event.code, event.reason))
        else:
            found.append((type(event), bytes(getattr(event, "payload", b""))))
    return [*found, (part,)]


@pytest.mark.parametrize("kind", ConnectionType)
@given(events=st.lists(EVENTS, max_size=8), cuts=st.lists(st.integers(1, 70000), min_size=1, max_size=20))
def test_fast_path_decodes_like_wsproto(kind: ConnectionType, events: list[Event], cuts: list[int]) -> None:
    quick, slow = Frames(kind, mask=True, largest=66000), WSConnection(kind)
    sender = pair(kind, quick)
    pair(kind, slow)
    data = b""
    for event in events:
        with suppress(TypeError):  # the library does not mix text and bytes in a message
            data += sender.send(event)
        if isinstance(event, CloseConnection):
            break
    found: tuple[list[Event], list[Event]] = ([], [])
    at = index = 0
    least = len(data) // 300  # only short inputs are fed byte by byte
    while at < len(data):
        piece = data[at : at + max(least, cuts[index % len(cuts)])]
        at, index = at + len(piece), index + 1
        for end, into in zip((quick, slow), found, strict=True):
            if end is quick and (message := quick.decode_single(piece)) is not None:
                into.append(BytesMessage(data=message))
                continue
            end.receive_data(piece)
            into.extend(end.events())
    assert shape(found[0]) == shape(found[1])
    assert quick.state is slow.state


@pytest.mark.parametrize("kind", ConnectionType)
@pytest.mark.parametrize("size", [2, 125, 126, 65535])
def test_only_one_whole_message_is_decoded_directly(kind: ConnectionType, size: int) -> None:
    ours, message = Frames(kind, mask=True, largest=66000), b"x" * size
    data = bytes(pair(kind, ours).send(BytesMessage(data=message)))
    assert ours.decode_single(data) == message
    wrongly_masked = ours.message(message)
    for other in (b"", data[:-1], data + data, wrongly_masked):
        assert ours.decode_single(other) is None
    ours.receive_data(data[:1])
    assert list(ours.events()) == []
    assert ours.decode_single(data) is None  # it continues the buffered frame


@pytest.mark.parametrize("kind", ConnectionType)
@pytest.mark.parametrize("mask", [True, False])
@given(message=MESSAGES)
def test_websocket_library_parses_our_frames(kind: ConnectionType, mask: bool, message: BytesMessage) -> None:
    ours = Frames(kind, mask=mask, largest=66000)
    other = pair(kind, ours)
    other.receive_data(ours.message(message.data))
    assert shape(list(other.events())) == [(BytesMessage, message.data), (b"",)]


@given(st.binary(max_size=2000), st.binary(min_size=4, max_size=4))
def test_masking_twice_restores_the_payload(data: bytes, key: bytes) -> None:
    assert masked(data, key) == bytes(byte ^ key[index % 4] for index, byte in enumerate(data))
    assert masked(masked(data, key), key) == data


def test_masking_key_is_random_per_message() -> None:
    client = Frames(ConnectionType.CLIENT, mask=True, largest=100)
    pair(ConnectionType.CLIENT, client)
    assert len({client.message(b"same") for _ in range(50)}) == 50


def test_bytes_behind_the_handshake_are_not_lost() -> None:
    client, server = Frames(ConnectionType.CLIENT, mask=True, largest=100), WSConnection(ConnectionType.SERVER)
    server.receive_data(client.send(Request(host="x", target="/")))
    list(server.events())
    data = server.send(AcceptConnection()) + server.send(BytesMessage(data=b"early"))
    client.receive_data(data[:-2])
    first = list(client.events())
    client.receive_data(data[-2:] + server.send(BytesMessage(data=b"late")))
    assert shape([*first, *client.events()][1:]) == [(BytesMessage, b"early"), (BytesMessage, b"late"), (b"",)]
