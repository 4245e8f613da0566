"""Pykka: one thread and one `queue.Queue` per actor."""

import logging
import threading
from importlib.metadata import version

import pykka
from _worker import BURST, Message, Stopwatch, goals, main

logging.disable(logging.CRITICAL)


class Meter:
    """A message counter that sets `reached` when `count` equals `goal`."""

    def __init__(self) -> None:
        self.count = 0
        self.goal = 0
        self.reached = threading.Event()


class CountingActor(pykka.ThreadingActor):
    use_daemon_thread = True

    def __init__(self, meter: Meter) -> None:
        super().__init__()
        self.meter = meter

    def on_receive(self, message: object) -> object:
        meter = self.meter
        meter.count += 1
        if meter.count == meter.goal:
            meter.reached.set()
        return meter.count


def tell(watch: Stopwatch, n: int) -> int:
    meter = Meter()
    ref = CountingActor.start(meter)
    batch = [Message(number, "label") for number in range(BURST)]
    with watch:
        for goal in goals(n):
            meter.goal = goal
            meter.reached.clear()
            for msg in batch:
                ref.tell(msg)
            meter.reached.wait()
    ref.stop()
    return meter.count


def ask(watch: Stopwatch, n: int) -> None:
    meter = Meter()
    ref = CountingActor.start(meter)
    msg = Message(1, "label")
    with watch:
        for _ in range(n):
            ref.ask(msg)
    ref.stop()


def spawn_stop(watch: Stopwatch, n: int) -> None:
    meter = Meter()
    with watch:
        for _ in range(n):
            CountingActor.start(meter).stop()


if __name__ == "__main__":
    main(version("pykka"), {"tell": tell, "ask": ask, "spawn_stop": spawn_stop})
