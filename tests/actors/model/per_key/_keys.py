"""An actor that records what it has handled, and whether its key ever had two instances."""

import trio

from actors import Actor, Call, method


class Ledger:
    def __init__(self, start=0.0, stop=0.0):
        self.start, self.stop = start, stop
        self.seen = []
        self.running = set()
        self.overlaps = self.starts = 0


class Writer(Actor[Call["Writer"]]):
    def __init__(self, key, ledger):
        self.key, self.ledger = key, ledger

    async def started(self):
        self.ledger.overlaps += self.key in self.ledger.running
        self.ledger.running.add(self.key)
        self.ledger.starts += 1
        await trio.sleep(self.ledger.start)

    @method
    def add(self, sender, number):
        self.ledger.seen.append((self.key, sender, number))

    @method
    async def run(self, function):
        return await function(self)

    async def stopping(self, reason):
        await trio.sleep(self.ledger.stop)
        self.ledger.running.remove(self.key)

    async def restarting(self, cause):
        await self.stopping(cause)


class Unreachable(Writer):
    """Cannot start in the first ten minutes."""

    async def started(self):
        if trio.current_time() < 600:
            raise OSError
        await super().started()
