"""The actors of the tests of stopping. They use only the API of 0.3.0, so that the same trees run on that release."""

from contextlib import contextmanager, suppress

import attrs
import trio

from actors import Actor, ActorStopped, Child, Request, Supervisor, handles, one_for_one


@attrs.frozen
class Save(Request[None]):
    row: object


class Idle(Actor):
    pass


class Store(Actor[Save]):
    """Keeps rows in memory, and writes them to `disk` in a `stopping` hook of `flush` seconds."""

    def __init__(self, disk, flush=0):
        self.disk, self.flush, self.rows = disk, flush, []

    @handles(Save)
    def save(self, msg):
        self.rows.append(msg.row)

    async def stopping(self, reason):
        await trio.sleep(self.flush)
        self.disk += self.rows


class Worker(Actor[int]):
    """Starts with `count` messages of `seconds` each, and saves each result in the actor at the path `store`."""

    def __init__(self, count, seconds, store="/store", how="tell"):
        self.count, self.seconds, self.store, self.how = count, seconds, store, how

    async def started(self):
        self.store = self.store and self.context.system.find(self.store, Actor)
        for number in range(self.count):
            self.context.ref.tell(number)

    @handles(int)
    async def work(self, number):
        await trio.sleep(self.seconds)
        await self.save(number)

    async def save(self, row):
        if self.store and self.how == "tell":
            self.store.tell(Save(row))
        elif self.store:
            with suppress(ActorStopped):
                await getattr(self.store, self.how)(Save(row))


def stuck(**options):
    return Child(Worker, 1, 1e6, None, **options)


def idle(count):
    return [Child(Idle) for _ in range(count)]


def nested(child, depth=1):
    for _ in range(depth):
        child = Child(Supervisor, one_for_one(), child)
    return child


@contextmanager
def transaction(outcomes):
    try:
        yield
    except BaseException as error:
        outcomes.append(type(error))
        raise
    outcomes.append("commit")
