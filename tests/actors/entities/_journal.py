"""An entity that the tests can script through its messages."""

import attrs
import trio

from actors import Request, handles
from actors.entities import Entity


@attrs.define
class Lines:
    lines: list[str] = attrs.Factory(list)


@attrs.frozen
class Read(Request[list[str]]):
    pass


@attrs.frozen
class Write(Request[int]):
    line: str


@attrs.frozen
class Script(Request[list[str]]):
    """Performs the steps whose fields are set, in field order."""

    delete: bool = False
    write: str | None = None
    tell: tuple[tuple[str, str], ...] = ()
    remind: str | None = None
    after: float | None = None
    every: float | None = None
    sleep: float = 0
    cancel: str | None = None
    publish: str | None = None
    ask: tuple[str, ...] = ()
    fail: bool = False


@attrs.frozen
class Shielded(Script):
    shield = True


class Journal(Entity[Read | Write | Script | Shielded, Lines]):
    def __init__(self, rejected=()):
        self.rejected = rejected

    @handles(Read)
    def read(self, msg):
        return self.state.lines

    @handles(Write)
    def write(self, msg):
        self.state.lines.append(msg.line)
        if msg.line in self.rejected:
            raise LookupError(msg.line)
        return len(self.state.lines)

    @handles(Script)
    async def script(self, msg):
        if msg.delete:
            self.delete()
        if msg.write is not None:
            self.state.lines.append(msg.write)
        for key, line in msg.tell:
            self.tell(type(self), key, Write(line))
        if msg.remind is not None:
            self.remind(msg.remind, Write(msg.remind), after=msg.after, every=msg.every)
        await trio.sleep(msg.sleep)
        if msg.cancel is not None:
            self.cancel_reminder(msg.cancel)
        if msg.publish is not None:
            self.publish("events", msg.publish)
        if msg.ask:
            return await self.entities.ref(type(self), msg.ask[0]).ask(Script(ask=msg.ask[1:]))
        if msg.fail:
            raise LookupError("scripted failure")
        return self.state.lines


async def read(entities, key):
    return await entities.ref(Journal, key).ask(Read())


async def in_order(*requests):
    """Start coroutines one after another, and return their results or exceptions once all have ended."""
    results = [None] * len(requests)

    async def run(index, task_status):
        task_status.started()
        try:
            results[index] = await requests[index]
        except Exception as error:
            results[index] = error

    async with trio.open_nursery() as nursery:
        for index in range(len(requests)):
            await nursery.start(run, index)
    return results
