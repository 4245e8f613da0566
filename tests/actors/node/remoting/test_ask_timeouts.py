"""The timeout of an ask applies to remote actors, directly and through a proxy."""

import attrs
import pytest
import trio

from actors import Actor, Request, handles
from tests.actors.node._pair import Ask, Recorder, Slowly, open_pair


@attrs.frozen
class Remaining(Request[float]):
    pass


class Timed(Actor[Remaining | Slowly]):
    @handles(Remaining)
    def remaining(self, msg: Remaining) -> float:
        return self.context.deadline - trio.current_time()

    @handles(Slowly)
    async def slowly(self, msg: Slowly) -> int:
        await trio.sleep(msg.seconds)
        return msg.n


@pytest.mark.parametrize("proxy", [False, True], ids=["remote ref", "proxy"])
async def test_timeout_reaches_the_remote_handler(autojump_clock, proxy):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        if proxy:
            pair.b.allow(Timed)
            ref = await pair.here.spawn(pair.a.remote(Timed, at="b"))
        else:
            pair.b.export(await pair.there.spawn(Timed), "timed")
            ref = await pair.find("timed", Timed)
        start = trio.current_time()
        with pytest.raises(trio.TooSlowError):
            await ref.ask(Slowly(1, 60.0), timeout=2)
        assert trio.current_time() - start == pytest.approx(2)
        # This is answered in time only because the slow handler was cancelled.
        assert await ref.ask(Remaining(), timeout=3) == pytest.approx(3, abs=0.01)


async def test_ask_that_times_out_while_disconnected_is_never_sent(autojump_clock):
    log = []
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Recorder, log), "recorder")
        ref = await pair.find("recorder", Recorder)
        pair.cable.cut()
        await trio.sleep(0.1)
        with pytest.raises(trio.TooSlowError):
            await ref.ask(Ask(1), timeout=0.5)
        pair.cable.plug()
        assert await ref.ask(Ask(2), timeout=5) == 2
    assert log == [2]
