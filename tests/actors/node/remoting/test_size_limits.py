"""Messages and replies between nodes whose `LinkSettings.bulk_frame` differs."""

from __future__ import annotations

import pytest
import trio

from actors.node import DeliveryUnknown, NotSerializable
from tests.actors.node._pair import Ask, Note, Recorder, open_pair
from tests.actors.node._size_limit_peer import Exchange, Files
from transport.link import Link, LinkSettings

LOW = LinkSettings(bulk_frame=20_000)
LARGE = bytes(20_000)


class Holder(Files):
    def __init__(self, data: bytes) -> None:
        self.data = data


@pytest.fixture
def older_sender(monkeypatch):
    monkeypatch.setattr("transport.link._handshake.Handshake.peer_limit", 0)


async def remote(pair, body, *args):
    pair.b.export(await pair.there.spawn(body, *args), body.__name__)
    return await pair.find(body.__name__, body)


@pytest.mark.parametrize("low", ["a", "b"])
@pytest.mark.parametrize("connected", [True, False])
async def test_oversized_message_or_reply_fails_alone(autojump_clock, low, connected):
    log, problem = [], f"bulk_frame on node '{low}'"
    async with open_pair(**{f"{low}_links": LOW}, b_grants={"a": ["spawn"]}) as pair:
        recorder, files = await remote(pair, Recorder, log), await remote(pair, Files)
        if not connected:
            pair.cable.cut()
            await trio.sleep(0.1)
        recorder.tell(Note(1, LARGE[100:]))
        with pytest.raises(NotSerializable, match=problem):
            recorder.tell(Note(2, LARGE))
        with pytest.raises(NotSerializable, match=problem):
            await recorder.send(Note(3, LARGE))
        if not connected:
            pair.cable.plug()
        for message in Exchange(LARGE), Exchange(reply_size=len(LARGE)):
            with pytest.raises(NotSerializable, match=problem):
                await files.ask(message)
        pair.b.allow(Holder)
        with pytest.raises(NotSerializable, match=problem):
            await pair.a.spawn_on("b", Holder, LARGE)
        await recorder.ask(Ask(4))
    assert log == [1, 4]


@pytest.mark.parametrize("low", ["a", "b"])
async def test_oversized_frame_of_an_older_node_fails_alone(autojump_clock, older_sender, low):
    log = []
    async with open_pair(**{f"{low}_links": LOW}) as pair:
        recorder, files = await remote(pair, Recorder, log), await remote(pair, Files)
        with pytest.raises(NotSerializable, match=f"bulk_frame of node '{low}'"):
            await files.ask(Exchange(LARGE) if low == "b" else Exchange(reply_size=len(LARGE)))
        if low == "b":
            for _ in range(20):  # More than the credit, which must come back.
                await recorder.send(Note(1, bytes(1 << 20)))
        await recorder.ask(Ask(2))
        assert pair.there.dead_letters.count == (20 if low == "b" else 0)
    assert log == [2]


async def test_limit_of_an_older_node_is_learned_when_it_closes_the_link(autojump_clock, older_sender, monkeypatch):
    monkeypatch.setattr(Link, "skip_oversized_", lambda *_: None)
    async with open_pair(b_links=LOW) as pair:
        files = await remote(pair, Files)
        with pytest.raises(DeliveryUnknown, match="exceeds 20000 bytes"):
            await files.ask(Exchange(LARGE))
        pair.cable.plug()
        with pytest.raises(NotSerializable):
            await files.ask(Exchange(LARGE))
        assert await files.ask(Exchange(reply_size=1)) == bytes(1)
