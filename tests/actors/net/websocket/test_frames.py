"""Framing as in sections 5, 7 and 8 of RFC 6455."""

from functools import partial

import pytest
import trio
import trio.testing
from trio_websocket import wrap_client_stream

from actors.net import listen
from tests.actors.net._clients import connect, connect_unbuffered, warnings_of
from tests.actors.net.test_tls import connect_tls

from ._clients import BINARY, CLOSE, CONTINUATION, PING, PONG, TEXT, Echo, close, frame, open_raw

fragment = partial(frame, is_final=False)


@pytest.mark.parametrize("connect", [connect, connect_tls])
async def test_messages_keep_their_boundaries_and_types(system, nursery, caplog, connect):
    client = await wrap_client_stream(nursery, connect(await listen(system, [], Echo)), "localhost", "/")
    for size in (0, 125, 126, 65535, 65536):
        for message in ("\n" * size, bytes(size)):
            await client.send_message(message)
            assert await client.get_message() == message
    await client.aclose()
    assert (client.closed.code, trio.current_time(), warnings_of(caplog)) == (1000, 0, [])


@pytest.mark.parametrize("piece", [1, 1000])
async def test_control_frames_may_come_between_fragments_that_split_a_character(system, piece):
    client = await open_raw(await listen(system, [], Echo, max_frame=4))
    data = fragment(TEXT, b"a\xe2") + frame(PING, b"hello") + fragment(CONTINUATION) + frame(PONG, b"unasked")
    data += frame(CONTINUATION, b"\x82\xac") + fragment(BINARY, b"1234") + frame(CONTINUATION)
    for start in range(0, len(data), piece):
        await client.send(data[start : start + piece])
        await trio.testing.wait_all_tasks_blocked()
    assert [await client.read() for _ in range(3)] == [(PONG, b"hello"), (TEXT, "a€".encode()), (BINARY, b"1234")]


VIOLATIONS = {
    "unmasked": (b"\x81\x01a", 1002),
    "reserved bit": (frame(TEXT | 0x40), 1002),
    "reserved opcode": (frame(3), 1002),
    "long ping": (frame(PING, bytes(126)), 1002),
    "fragmented ping": (fragment(PING), 1002),
    "continuation without a start": (frame(CONTINUATION), 1002),
    "message inside a message": (fragment(TEXT) + frame(TEXT), 1002),
    "half of a close code": (frame(CLOSE, b"\x03"), 1002),
    **{f"close code {code}": (frame(*close(code)), 1002) for code in (999, 1005, 2000, 5000)},
    "invalid reason": (frame(*close(1000, b"\xff")), 1007),
    "surrogate in a first fragment": (fragment(TEXT, b"\xed\xa0\x80"), 1007),
    "incomplete character": (frame(TEXT, b"\xe2\x82"), 1007),
    "long in bytes": (frame(TEXT, "é".encode() * 51), 1009),
    "long in fragments": (fragment(BINARY, bytes(60)) + frame(PONG) + fragment(CONTINUATION, bytes(41)), 1009),
    "only the header of a terabyte": (b"\x82\xff" + (1 << 40).to_bytes(8), 1009),
}


@pytest.mark.parametrize(("data", "code"), VIOLATIONS.values(), ids=VIOLATIONS)
async def test_violation_closes_at_once_after_the_earlier_messages(system, caplog, data, code):
    client = await open_raw(await listen(system, [], Echo, max_frame=100))
    await client.send(frame(TEXT, b"good") + data)
    assert (await client.read_all(), trio.current_time()) == ([(TEXT, b"good"), close(code)], 0)
    (warning,) = warnings_of(caplog)
    assert ("max_frame=100" if code == 1009 else "malformed") in warning


@pytest.mark.parametrize("data", [b"", close(1009)[1], close(4999, b"x" * 123)[1]], ids=len)
async def test_close_code_is_echoed_and_later_frames_are_ignored(system, caplog, data):
    client = await open_raw(await listen(system, [], Echo))
    await client.send(frame(TEXT, b"a") + frame(CLOSE, data) + frame(PING) + frame(TEXT, b"b"))
    assert (await client.read_all(), warnings_of(caplog)) == ([(TEXT, b"a"), (CLOSE, data[:2])], [])


async def test_lone_surrogate_does_not_crash_its_recipient(system):
    client = await open_raw(await listen(system, [], Echo, made := []))
    made[0].context.ref.tell(Echo.push("a\ud800"))
    assert await client.read() == (TEXT, b"a?")
    with pytest.raises(TypeError, match=r"json\.dumps"):
        await made[0].write({})


@pytest.mark.parametrize("data", [frame(PING, bytes(125)), frame(TEXT), frame(TEXT, bytes(1000))], ids=len)
async def test_client_that_floods_and_does_not_read_is_slowed(system, data):
    client = await open_raw(await listen(system, [], Echo, [], 2), connect=connect_unbuffered)
    with pytest.raises(trio.TooSlowError), trio.fail_after(1):
        for _ in range(20):
            await client.send(data * 100)
    await client.stream.aclose()


@pytest.mark.parametrize(
    ("empty", "limit", "excess"),
    [
        (fragment(CONTINUATION), 1000, "more than 1000 consecutive empty fragments"),
        (frame(PING), 10_000, "more than 10000 pings and pongs in 10 seconds"),
    ],
    ids=["fragments", "pings"],
)
async def test_frames_without_data_are_limited(system, caplog, empty, limit, excess):
    client = await open_raw(await listen(system, [], Echo))
    await client.send(fragment(TEXT, b"a") + empty * limit + frame(CONTINUATION, b"b"))
    await client.send(fragment(TEXT, b"c") + empty * (limit + 1))
    assert [each for each in await client.read_all() if each[0] != PONG] == [(TEXT, b"ab"), close(1008)]
    (warning,) = warnings_of(caplog)
    assert excess in warning
