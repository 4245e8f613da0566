"""Run a program in this process, and stop it with a real signal."""

import signal
from contextlib import contextmanager

import actors


async def interrupt(system, number=signal.SIGTERM):
    signal.raise_signal(number)
    await system.stopping.wait()


def status_of(main, **options):
    try:
        actors.run(main, **options)
    except SystemExit as error:
        return error.code
    except KeyboardInterrupt:
        return "KeyboardInterrupt"
    return 0


@contextmanager
def transaction(events):
    try:
        yield
    except BaseException:
        events.append("rollback")
        raise
    events.append("commit")
