"""Run `examples.everything`, and send it SIGTERM after its crashes, while all eight of its handlers are busy.

`python -m tests.examples._slow_shop SECONDS`: the handlers resume at even intervals, the last one SECONDS after the
signal. Each prints a line once its order is in the file.
"""

import logging
import os
import signal
import sys

import trio

from actors.testing import eventually
from examples import everything

HANDLERS = 8


def main(longest_delay):
    record, crash_all = everything.Shop.record, everything.crash_all
    in_flight, recovered, signaled = [], trio.Event(), trio.Event()

    async def record_slowly(shop, message):
        if not recovered.is_set() or signaled.is_set():
            await record(shop, message)
            return
        in_flight.append(message)
        number = len(in_flight)
        await signaled.wait()
        await trio.sleep(longest_delay * number / HANDLERS)
        await record(shop, message)
        everything.show(f"wrote in-flight order {number} of {HANDLERS}")

    async def crash_all_and_terminate(shop, crashes):
        await crash_all(shop, crashes)
        recovered.set()
        await eventually(lambda: len(in_flight) == HANDLERS, within=everything.PATIENCE)
        os.kill(os.getpid(), signal.SIGTERM)
        signaled.set()
        await trio.sleep_forever()

    everything.Shop.record, everything.crash_all = record_slowly, crash_all_and_terminate
    logging.disable(logging.ERROR)
    return everything.main()


if __name__ == "__main__":
    sys.exit(main(float(sys.argv.pop())))
