"""Under `tenure run`, a refusal ends the main function normally only after a signal."""

import pytest

from ._signals import service

pytestmark = pytest.mark.system

INTAKE = """
import os, signal

async def feed(system, stop):
    writer = await system.spawn(Writer)
    await writer.send(Writer.add(1))
    stop()
    await system.stopping.wait()
    await writer.send(Writer.add(2))

async def signalled(system):
    await feed(system, lambda: signal.raise_signal(signal.SIGTERM))

async def drained(system):
    await feed(system, system.drain)

async def faulty(system):
    try:
        await signalled(system)
    except ActorStopped as error:
        raise ExceptionGroup("both", [error, KeyError()]) from None
"""


@pytest.mark.parametrize(("function", "expected"), [("signalled", 0), ("drained", 1), ("faulty", 1)])
def test_status_after_a_refusal(tmp_path, function, expected):
    with service(tmp_path, INTAKE, ending="", command=["-m", "actors.cli", "run", f"service:{function}"]) as process:
        status, _, errors = process.finish()
    assert (status, "Traceback" in errors) == (expected, bool(expected)), errors
