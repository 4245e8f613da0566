"""A remote-controlled claim holder: `python -m tests.leases.claims._claim_child URL NAME TTL`.

It writes events to stdout as JSON lines, and reads the commands *check*, *write VALUE* (fenced) and *leave* from stdin.
"""

import json
import os
import sys

import trio

from leases import NO_LEASE, HeldClaim, Leases, LeasesError, Put, StoreLimits, open_leases

OFFSET = "offset"


def emit(**what: object) -> None:
    print(json.dumps(what), flush=True)


async def run_commands(leases: Leases, held: HeldClaim, done: trio.Event) -> None:
    """Execute commands outside the claim's block, so that losing the claim does not cancel them."""
    rest = b""
    async with trio.lowlevel.FdStream(os.dup(0)) as orders:
        async for data in orders:
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                order, _, argument = line.partition(b" ")
                outcome = "done"
                try:
                    if order == b"check":
                        held.check()
                    elif order == b"write":
                        await leases.store.commit([held.compare()], [Put(OFFSET, argument, lease=NO_LEASE)])
                    else:
                        done.set()
                except LeasesError as exc:
                    outcome = type(exc).__name__
                emit(order=line.decode(), outcome=outcome)


async def main(url: str, name: str, ttl: int) -> None:
    async with open_leases(url, limits=StoreLimits(min_ttl=2)) as leases, trio.open_nursery() as nursery:
        try:
            done = trio.Event()
            emit(waits=name)
            async with leases.claim(name, ttl=ttl) as held:
                emit(token=held.token, key=held.key)
                nursery.start_soon(run_commands, leases, held, done)  # noqa: ASYNC111 (it is to outlive the block)
                await done.wait()
            emit(left=held.token)
        except LeasesError as exc:
            emit(error=type(exc).__name__, reason=getattr(exc, "reason", None))
        await trio.sleep_forever()


if __name__ == "__main__":
    trio.run(main, sys.argv[1], sys.argv[2], int(sys.argv[3]))
