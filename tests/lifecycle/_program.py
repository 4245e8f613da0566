"""The common part of the programs that tests run to check signals and process exit."""

from lifecycle import ShutdownReport
from tests._subprocess import Child

# Each wait that a signal or deadline must cut short lasts an hour, far longer than `Child` waits for an exit.
PROGRAM = """
import logging, sys, threading, time
import trio
from lifecycle import Runtime, RuntimeConfig, ServiceContext, ShutdownReport

def say(*words):
    print(*words, flush=True)

async def drains(context, seconds):
    await context.stopping.wait()
    say("stopping")
    await trio.sleep(seconds)
    say("drained")

async def cleans(context):
    try:
        await trio.sleep_forever()
    finally:
        with context.cleanup():
            say("cleaning")
            await trio.sleep_forever()

async def ignore_cancel():
    with trio.CancelScope(shield=True):
        await trio.sleep(3600)

blocking = threading.Event()

def blocks():
    blocking.set()
    time.sleep(3600)

def run(main, **options):
    logging.basicConfig(stream=sys.stderr, level=logging.INFO)
    report = Runtime.plan(RuntimeConfig(name="shop", **options)).build().run(main)
    say("json", report.to_json())
"""


def final_report(child: Child) -> ShutdownReport:
    status, out, err = child.finish()
    assert status == 0, err
    (line,) = [line for line in out.splitlines() if line.startswith("json ")]
    return ShutdownReport.from_json(line.removeprefix("json "))
