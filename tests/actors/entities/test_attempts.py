"""Every start of a stored message is an attempt, and a message delays or fails no other."""

from collections import Counter
from functools import partial

import attrs
import pytest
import trio

from actors import handles
from actors.entities import Entity

from ._journal import Journal, Script, in_order, read
from ._servers import TTL, Server

pytestmark = pytest.mark.tenure_simulation(seeds=1, check_replay=False)


@attrs.frozen
class Work:
    name: str
    seconds: float = 0


@attrs.frozen
class Send:
    work: tuple[Work, ...]
    after: float | None = None


class Worker(Entity[Send | Work, int]):
    def __init__(self, starts):
        self.starts = starts

    @handles(Send)
    def send(self, msg):
        for work in msg.work:
            if msg.after is None:
                self.tell(Worker, self.key, work)
            else:
                self.remind(work.name, work, after=msg.after)

    @handles(Work)
    async def work(self, msg):
        self.starts.append(msg.name)
        await trio.sleep(msg.seconds)
        self.starts.append(f"{msg.name} ended")


async def send(server, key, *work, after=None):
    await server.run(lambda entities: entities.ref(Worker, key).send(Send(work, after)))


async def crash_on(server, starts, is_poison, seconds):
    """Restart the server whenever a poison message has started."""
    seen, end = 0, trio.current_time() + seconds
    while trio.current_time() < end:
        await trio.sleep(0.25)
        if any(map(is_poison, starts[seen:])):
            server.host.crash()
            await server.host.restart()
        seen = len(starts)


@pytest.mark.parametrize(("max_attempts", "expected"), [(1, 3), (2, 3), (5, 5)])
async def test_message_that_kills_its_process_becomes_a_dead_letter_alone(simulation, max_attempts, expected, log):
    starts = []
    server = await Server("a", [partial(Worker, starts)], links=False, max_attempts=max_attempts).start(simulation)
    await send(server, "other", Work("innocent", 3), after=1)
    await send(server, "late", Work("poison 2", 1), after=3 * TTL - 1)
    await send(server, "key", Work("poison 1", 1), Work("second"), Work("third"))
    await crash_on(server, starts, lambda name: name.startswith("poison"), 100)
    counts = Counter(starts)
    assert (counts["poison 1"], counts["poison 2"]) == (expected, expected)
    assert [counts[f"{name} ended"] for name in ("innocent", "second", "third")] == [1, 1, 1]
    assert starts.index("second") < starts.index("third")
    assert server.entities.snapshot().dead_letters == 2
    assert f"dead letter after {expected} attempts (its process died" in log.text


async def test_crash_keeps_the_order_of_the_outbox(simulation):
    starts = []
    server = await Server("a", [partial(Worker, starts)], links=False).start(simulation)
    await send(server, "key", *(Work(str(number), 1) for number in range(5)))
    for _ in range(2):
        await trio.sleep(0.5)
        server.host.crash()
        await server.host.restart()
        await trio.sleep(TTL)
    await trio.sleep(10)
    assert [name for name in dict.fromkeys(starts) if "ended" in name] == [f"{number} ended" for number in range(5)]


async def test_graceful_restarts_use_no_attempts(autojump_clock, serve):
    starts = []
    for run in range(6):
        async with serve(partial(Worker, starts), max_attempts=1) as entities:
            if run == 0:
                for key in "ab":
                    await entities.ref(Worker, key).send(Send(tuple(Work(f"{key}{n}", 10) for n in range(6))))
            await trio.sleep(1)
    assert len(starts) == len(set(starts)) == 24, "both keys ran one message in each run"


async def test_retried_tick_does_not_shift_the_schedule(autojump_clock, serve):
    rejected = {"tick"}
    async with serve(partial(Journal, rejected)) as entities:
        await entities.ref(Journal, "a").ask(Script(remind="tick", every=600))
        await trio.sleep(700)
        rejected.clear()
        await trio.sleep(499)
        assert await read(entities, "a") == ["tick"]
        await trio.sleep(2)
        assert await read(entities, "a") == ["tick"] * 2


@pytest.mark.parametrize("seconds", [25, 0.2], ids=["slow", "backlog"])
@pytest.mark.system
async def test_one_type_does_not_delay_another(autojump_clock, serve, seconds):
    async with serve(partial(Worker, []), Journal, partitions=4) as entities:
        work = Send(tuple(Work(str(number), seconds) for number in range(1 if seconds > 1 else 100)), after=1)
        await in_order(*(entities.ref(Worker, str(key)).send(work) for key in range(800 if seconds > 1 else 20)))
        await trio.sleep(1.5)
        await entities.ref(Journal, "a").ask(Script(tell=(("a", "told"),), remind="reminded", after=0))
        await trio.sleep(0.1)
        assert await read(entities, "a") == ["told", "reminded"]
