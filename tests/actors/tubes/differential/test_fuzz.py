"""Fuzzing: invalid input on one connection does not affect the others."""

import pytest
import trio
from hypothesis import given, strategies as st

from actors.testing import eventually, open_test_system
from actors.tubes import TubeClient, TubeTimedOut
from tests._scale import scaled
from tests.actors.tubes.server._servers import Served

from ._examples import examples
from ._scripts import streams
from ._servers import Server, listening

# The worst case: commands for shared jobs and tubes, half of them truncated or malformed.
_words = st.sampled_from(
    b"put use reserve reserve-with-timeout reserve-job delete release bury touch watch ignore peek peek-ready kick"
    b" kick-job pause-tube stats stats-tube stats-job list-tubes list-tubes-watched quit 0 1 2 3 -1 4294967295"
    b" 18446744073709551615"
    b" default other \r \n \r\n \r\n \r\n \0 \xff".split(b" ")
)
_bytes = st.one_of(
    st.binary(max_size=600),
    st.lists(_words, max_size=60).map(b" ".join),
    st.lists(_words, max_size=60).map(b"".join),
    streams.map(b"".join),
)


@st.composite
def attacks(draw: st.DrawFn) -> list[tuple[bytes, ...]]:
    """Chunked input for a sequence of connections."""
    attacks: list[tuple[bytes, ...]] = []
    for stream in draw(st.lists(_bytes, min_size=1, max_size=8)):
        cuts = sorted(draw(st.lists(st.integers(0, len(stream)), max_size=6)))
        attacks.append(tuple(stream[start:end] for start, end in zip([0, *cuts], [*cuts, len(stream)], strict=True)))
    return attacks


async def attack(server: Server, pieces: tuple[bytes, ...], *, reads: bool) -> None:
    """Send the input and disconnect, after reading either all replies or none."""
    async with await server.connect() as stream:
        try:
            for piece in pieces:
                await stream.send_all(piece)
                await trio.lowlevel.checkpoint()
            await stream.send_eof()
            while reads and await stream.receive_some():
                pass
        except trio.BrokenResourceError:
            pass  # the input contained `quit`


async def work(client: TubeClient, number: int) -> None:
    """Run a normal job cycle in a private tube, keeping the job reserved."""
    body = b"%d\r\n" % number
    put = b"put %d 0 60 %d\r\n%b\r\n" % (number % 3, len(body), body)
    inserted, reserved = await client.exchange(put + b"reserve\r\n", 2)
    job = int(inserted.split()[1])
    assert reserved == b"RESERVED %d %d\r\n%b\r\n" % (job, len(body), body)
    await client.touch(job)
    figures = await client.stats_job(job)
    assert (figures["state"], figures["reserves"], figures["tube"]) == ("reserved", 1, "ours")
    assert (await client.peek(job)).body == body
    assert await client.list_tubes_watched() == ["ours"]
    assert (await client.list_tube_used(), await client.kick(9)) == ("ours", 0)
    await client.delete(job)
    with pytest.raises(TubeTimedOut):
        await client.reserve(timeout=0)


def nobody_is_left(served: Served) -> bool:
    """Return whether closed connections have left no state except jobs."""
    served.check()
    counters = served.state.counters
    counts = (counters.connections, counters.producers, counters.workers, counters.waiting)
    return counts == (0, 0, 0, 0) and not any(owner._clients for owner in served.owners.values())


@pytest.mark.row("tubes:H15")
@given(attacks(), st.booleans(), st.sampled_from([1, 4]))
@examples(scaled(10, 60))
def test_garbage_input_does_not_affect_other_clients(streams: list[tuple[bytes, ...]], reads: bool, slots: int) -> None:
    async def main() -> None:
        async with open_test_system() as system, listening(system, slots) as (server, served):
            client = await server.client()
            await client.use("ours")
            await client.watch("ours")
            await client.ignore("default")
            async with trio.open_nursery() as nursery:
                for number, pieces in enumerate(streams):
                    nursery.start_soon(lambda pieces=pieces: attack(server, pieces, reads=reads))
                    await work(client, number)
            await work(client, -1)
            served.check()
            await server.leave()
            await eventually(lambda: nobody_is_left(served), within=30, poll=0.001)
            assert len(served.starts) == slots  # no owner has crashed

    trio.run(main)
