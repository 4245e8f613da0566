"""Supervision: restarts with backoff, directives by exception type, and escalation."""

import logging
import sys
import time
from typing import Never

import actors
from actors import (
    Actor,
    ActorCrashed,
    Backoff,
    Call,
    Child,
    Inbox,
    Ref,
    RestartLimitExceeded,
    Supervisor,
    System,
    Terminated,
    method,
    one_for_all,
    one_for_one,
)

BEGAN = time.monotonic()


class Jammed(Exception):
    """A transient failure that a restart fixes."""


class Stolen(Exception):
    """A permanent failure."""


class Till(Actor):
    """Coin counter that crashes on bad coins."""

    def __init__(self) -> None:
        self.coins = 0

    async def started(self) -> None:
        log(f"{self.context.path} starts with no coins")

    @method
    def take(self, kind: str = "good") -> int:
        """Take a coin, and return the number of coins."""
        if kind == "bent":
            raise Jammed("a bent coin")
        if kind == "last":
            raise Stolen("somebody took the till")
        self.coins += 1
        return self.coins


async def restarts(system: System) -> None:
    print("A crash loses the current message and the state, but the ref stays valid. Consecutive restarts back off:")
    patient = one_for_one(max_restarts=5, within=5, backoff=Backoff(0.1, factor=2))
    await system.supervise(patient, Child(Till, name="till"))
    till = system.find("/till", Till)
    log(f"coins: {await till.ask(Till.take())}, {await till.ask(Till.take())}")
    for _ in range(3):
        await crash(till, "bent")
    log(f"coins: {await till.ask(Till.take())}, in generation {till.generation}")


async def choices(system: System) -> None:
    print("A supervisor chooses a directive by exception type. This one stops the actor:")
    await system.supervise(one_for_one(on={Stolen: "stop"}), Child(Till, name="kiosk"))
    kiosk = system.find("/kiosk", Till)
    await system.spawn(watcher, kiosk, name="guard")
    await crash(kiosk, "last")
    await system.wait_idle()


async def crash(till: Ref[Call[Till]], kind: str) -> None:
    try:
        await till.ask(Till.take(kind))
    except ActorCrashed as error:
        log(f"the caller gets: {error.cause!r}")


async def watcher(inbox: Inbox[Terminated], watched: Ref[Call[Till]]) -> None:
    inbox.context.watch(watched)
    async for msg in inbox:
        log(f"{inbox.context.path} is notified: {msg.ref.path} {msg.reason.kind}, {msg.reason.cause!r}")
        return


async def escalation(system: System) -> None:
    print("A supervisor that exceeds its restart limit fails. Its parent then restarts it with all its children:")
    stall = (Child(Till, name="till"), Child(thief, name="thief"))
    market = Child(Supervisor, one_for_all(max_restarts=1), *stall, name="stall")
    await system.supervise(one_for_one(max_restarts=1), market, name="market")
    await system.wait_stopped()


async def thief(inbox: Inbox[Never]) -> None:
    till = inbox.context.system.find("/market/stall/till", Till)
    inbox.context.send_after(0.1, Till.take("last"), to=till)
    async for _ in inbox:  # It takes no messages, so this waits until it is stopped.
        pass


async def show(system: System) -> None:
    await restarts(system)
    await choices(system)
    await escalation(system)


def main() -> None:
    try:
        actors.run(show)
    except RestartLimitExceeded as error:
        print("The top supervisor has no parent, so actors.run raises its failure with all the causes:")
        for cause in error.exceptions:
            log(f"{cause!r}")
        print("That failure has made the shutdown report above unhealthy, as intended.")
    except KeyboardInterrupt:
        sys.exit(130)  # the usual status after Ctrl-C, without a traceback


def log(text: str) -> None:
    print(f"  {time.monotonic() - BEGAN:5.2f} s  {text}")


if __name__ == "__main__":
    logging.disable(logging.ERROR)  # hide the expected crash logs
    main()
