"""Run a service in a subprocess, and stop it with a real signal. No service here declares `needs=`."""

import signal
from contextlib import contextmanager

from tests._subprocess import ROOT, Child, environment

PRELUDE = '''
import sys
import trio
import actors
from actors import Actor, ActorStopped, Call, Child, Mailbox, Ref, method, one_for_one

def say(*words):
    print(*words, flush=True)

async def outlast_the_signal(system):
    """Keep work in progress until every idle actor could have stopped."""
    await system.stopping.wait()
    await trio.sleep(0.1)

class Writer(Actor[Call["Writer"]]):
    """Saves only from its hook, so it must stop after all its senders."""

    def __init__(self):
        self.rows = []

    @method
    def add(self, row: int) -> None:
        self.rows.append(row)

    async def stopping(self, reason):
        say("saved", *sorted(self.rows))

class Buffer(Actor[Call["Buffer"]]):
    """Finishes no message before the signal, and passes its rows on only from its hook."""

    def __init__(self, writer):
        self.writer, self.rows = writer, []

    @method
    async def add(self, row: int) -> None:
        if not self.rows:
            await outlast_the_signal(self.context.system)
        self.rows.append(row)

    async def stopping(self, reason):
        await trio.sleep(0.1)
        for row in self.rows:
            await self.writer.send(Writer.add(row))
'''

RUN_MAIN = """
if __name__ == "__main__":
    actors.run(main, service=True)
"""


@contextmanager
def service(folder, source, *arguments, name="service", ending=RUN_MAIN, command=None, **options):
    """Write the program, and run it or else `command` in `folder`."""
    (folder / f"{name}.py").write_text(PRELUDE + source + ending)
    variables = environment() | {"PYTHONPATH": str(ROOT)}
    with Child(*(command or [f"{name}.py"]), *arguments, cwd=folder, env=variables, **options) as process:
        yield process


def output_after(process, number=signal.SIGTERM):
    """Send a signal, and return the remaining lines of a healthy exit."""
    process.signal(number)
    return healthy_output(process)


def healthy_output(process):
    status, output, errors = process.finish()
    assert (status, "Traceback" in errors, "dropped" in errors) == (0, False, False), errors
    return output.splitlines()
