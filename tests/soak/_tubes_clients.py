"""Tube clients that send random commands and disconnect at random."""

from contextlib import suppress
from random import Random

import attrs
import trio

from actors.tubes import (
    TubeClient,
    TubeDeadlineSoon,
    TubeDisconnected,
    TubeJob,
    TubeNotFound,
    TubeNotIgnored,
    TubeRefused,
    TubeTimedOut,
)
from tests.soak._tubes_history import Job, JobHistory
from tests.soak._tubes_servers import SoakServer

TUBES = tuple(f"tube-{number}" for number in range(6))
TTRS = (1, 2, 30)
PRIORITIES = (0, 5, 1024, 2**32 - 1)

MAX_JOBS = 300
"""The job count at which producers pause."""

PATIENCE = 60.0
"""Seconds after which a call counts as hung."""


@attrs.define(eq=False, repr=False)
class RandomClient:
    """One connection and its reserved jobs."""

    name: str
    client: TubeClient
    books: JobHistory
    dice: Random
    used: str = "default"
    jobs: list[Job] = attrs.field(factory=list["Job"])

    def __repr__(self) -> str:
        return self.name

    async def stay(self, end: float) -> None:
        """Run random commands until it is time to disconnect."""
        dice = self.dice
        await self.client.use(dice.choice(TUBES))
        self.used = await self.client.list_tube_used()
        for tube in dice.sample(TUBES, dice.choice((1, 1, 2, 6))):
            await self.client.watch(tube)
        while trio.current_time() < end:
            with trio.fail_after(PATIENCE):
                if dice.random() < 0.01:
                    await self.leave()
                    return
                if self.jobs and dice.random() < 0.7:
                    await self.finish(dice.choice(self.jobs))
                elif dice.random() < 0.45:
                    await self.put()
                elif dice.random() < 0.4:
                    await self.sweep()
                elif dice.random() < 0.7:
                    await self.take()
                else:
                    await self.administer()

    async def leave(self) -> None:
        """Disconnect, sometimes in the middle of a command."""
        self.books.count("clients: left")
        match self.dice.randrange(5):
            case 0:
                await self.client.exchange(b"quit\r\n", 0)
            case 1:
                await self.client.exchange(b"put 0 0 10 1000\r\nnot all of it", 0)
            case 2:
                job = self.books.new(self.used, 9, 7, self.dice)
                await self.client.exchange(
                    b"put 7 0 9 %d\r\n%b\r\nreserve\r\nreserve\r\n" % (len(job.body), job.body), 0
                )
            case 3:
                with trio.move_on_after(self.dice.random()):
                    await self.client.exchange(b"reserve\r\n" * 3, 3)
            case _:
                pass

    # -- jobs

    async def put(self) -> None:
        """Put one job or a batch."""
        books, dice = self.books, self.dice
        if books.living > MAX_JOBS:  # many of them are buried
            with books.kicking(self.used), suppress(TubeRefused):
                await self.client.kick(MAX_JOBS)
            await trio.sleep(0.01)
            return
        jobs: list[Job] = []
        data = b""
        for _ in range(dice.choice((1, 1, 20))):
            ttr, priority, delay = dice.choice(TTRS), dice.choice(PRIORITIES), dice.choice((0, 0, 0, 1, 2))
            job = books.new(self.used, ttr, priority, dice)
            jobs.append(job)
            data += b"put %d %d %d %d\r\n%b\r\n" % (priority, delay, ttr, len(job.body), job.body)
        for number, job in enumerate(jobs):
            (reply,) = await self.client.exchange(b"" if number else data)
            word, _, rest = reply[:-2].partition(b" ")
            if word == b"INSERTED":
                books.was_put(job, int(rest))
            else:
                books.was_refused(job, word.decode())

    async def take(self) -> None:
        """Reserve a job, sometimes blocking."""
        books, dice = self.books, self.dice
        asked, since = books.moment(), trio.current_time()
        try:
            found = await self.client.reserve(dice.choice((0, 0, 1, 2)))
        except TubeTimedOut:
            books.count("answers: TIMED_OUT")
        except TubeDeadlineSoon:
            books.count("answers: DEADLINE_SOON")
        else:
            job = books.hands(found, self, asked, since)
            self.has(job)

    async def sweep(self) -> None:
        """Reserve a batch of jobs, and delete most of them in a second batch."""
        books, dice = self.books, self.dice
        asked, since = books.moment(), trio.current_time()
        number = dice.choice((3, 30))
        for reply in await self.client.exchange(b"reserve-with-timeout 0\r\n" * number, number):
            head, _, body = reply.partition(b"\r\n")
            if head.startswith(b"RESERVED"):
                self.has(books.hands(TubeJob(int(head.split()[1]), body[:-2]), self, asked, since))
        doomed = [job for job in self.jobs if dice.random() < 0.8]
        for job in doomed:
            job.deleting += 1
            self.jobs.remove(job)
        data = b"".join(b"delete %d\r\n" % job.id for job in doomed)
        for job, reply in zip(doomed, await self.client.exchange(data, len(doomed)), strict=True):
            if reply == b"DELETED\r\n":
                books.deleted(job, self)
            else:
                job.deleting -= 1
                books.reservation_lost(job, self)

    def has(self, job: Job | None) -> None:
        if job is not None and job not in self.jobs:  # an earlier reservation may have timed out
            self.jobs.append(job)

    async def finish(self, job: Job) -> None:
        """Run a random command on a reserved job, which may have timed out."""
        books, client, dice = self.books, self.client, self.dice
        asked, since = books.moment(), trio.current_time()
        self.jobs.remove(job)
        try:
            match dice.choice("dddddddrrbtw"):
                case "d":
                    job.deleting += 1
                    try:
                        await client.delete(job.id)
                    except TubeNotFound:
                        job.deleting -= 1
                        raise
                    books.deleted(job, self)
                case "r":
                    priority = dice.choice(PRIORITIES)
                    job.priorities.add(priority)
                    await client.release(job.id, priority=priority, delay=dice.choice((0, 0, 1)))
                    if books.reservation_used(job, self, asked):
                        job.priorities = {priority}
                    books.note(f"{self} has released it with {priority}", job)
                case "b":
                    priority = dice.choice(PRIORITIES)
                    job.priorities.add(priority)
                    kicks = books.burying(job)
                    await client.bury(job.id, priority=priority)
                    if books.reservation_used(job, self, asked):
                        job.priorities = {priority}
                        books.buried(job, kicks)
                    books.note(f"{self} has buried it with {priority}", job)
                case "t":
                    await client.touch(job.id)
                    books.touched(job, self, asked, since)
                    self.jobs.append(job)
                case _:
                    await trio.sleep(dice.choice((0, 0.1, 0.1, 1.5)))  # exceeds some jobs' time to run
                    self.jobs.append(job)
        except TubeNotFound:
            books.reservation_lost(job, self)
        except TubeRefused as error:
            self.refused(error)
            self.jobs.append(job)

    def refused(self, error: TubeRefused) -> None:
        """Check that a full disk explains a refused command."""
        self.books.count(f"answers: {error.reply} to a change")
        if error.reply != "OUT_OF_MEMORY" or not self.books.may_refuse():
            self.books.violation(str(error))

    # -- other commands

    async def administer(self) -> None:
        """Run an administrative or inspection command."""
        books, client, dice = self.books, self.client, self.dice
        try:
            match dice.randrange(9):
                case 0:
                    with books.kicking(self.used):
                        await client.kick(dice.choice((1, 10)))
                case 1 | 2 if living := [job for job in books.by_id.values() if not job.gone]:
                    await self.look_at(dice.choice(living))
                case 3:
                    await client.pause_tube(dice.choice(TUBES), dice.choice((0, 1)))
                case 4:
                    await client.watch(dice.choice(TUBES))
                case 5:
                    await client.ignore(dice.choice(TUBES))
                case 6:
                    self.used = dice.choice(TUBES)
                    await client.use(self.used)
                case 7:
                    asked = books.moment()
                    look = dice.choice((client.peek_ready, client.peek_delayed, client.peek_buried))
                    books.sees(await look(), asked)
                case _:
                    await dice.choice((client.stats, client.list_tubes))()
        except TubeNotFound, TubeNotIgnored:
            pass
        except TubeRefused as error:
            self.refused(error)

    async def look_at(self, job: Job) -> None:
        """Look up a job by id, and sometimes reserve or kick it."""
        books, asked, since = self.books, self.books.moment(), trio.current_time()
        match self.dice.randrange(3):
            case 0:
                try:
                    books.sees(await self.client.peek(job.id), asked)
                except TubeNotFound:
                    books.misses(job)
            case 1:
                job.is_buried = None
                found = await self.client.reserve_job(job.id)
                self.has(books.hands(found, self, asked, since))
            case _:
                with books.kicking(job.tube):
                    await self.client.kick_job(job.id)


async def visit(name: str, place: SoakServer, books: JobHistory, dice: Random, end: float) -> None:
    """Reconnect repeatedly, and report disconnects that no injected fault explains."""
    number = 0
    while trio.current_time() < end:
        number += 1
        life = place.life
        try:
            client = await place.connect()
        except OSError:
            await trio.sleep(0.05)
            continue
        books.count("clients: connected")
        async with client:
            visitor = RandomClient(f"{name}{number}", client, books, dice)
            try:
                await visitor.stay(end)
            except (TubeDisconnected, trio.BrokenResourceError) as error:
                books.count("clients: lost their connection")
                if not place.excuses(life):
                    books.violation(f"{visitor} has lost its connection for no reason: {error}")
            except trio.TooSlowError:
                books.violation(f"a call of {visitor} hangs")
