"""Messages and replies between nodes whose `LinkSettings.bulk_frame` differs."""

import attrs
import pytest
import trio

from actors import Actor, Request, handles
from actors.node import NotSerializable
from tests.actors.node._pair import Ask, Note, Recorder, open_pair
from transport.link import LinkSettings

LOW = LinkSettings(bulk_frame=20_000)
LARGE = bytes(20_000)


@attrs.frozen
class Exchange(Request[bytes]):
    data: bytes = b""
    reply_size: int = 0


class Files(Actor[Exchange]):
    @handles(Exchange)
    def exchange(self, msg: Exchange) -> bytes:
        return bytes(msg.reply_size)


class Holder(Files):
    def __init__(self, data: bytes) -> None:
        self.data = data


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
