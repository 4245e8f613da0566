"""Run one soak test: leases (the default), `--channels`, `--tubes` or `--full-size`.

The first three inject random faults for `--seconds`, first in virtual time and then against real servers.
"""

import argparse
import faulthandler
import random
import sys
from functools import partial

from tests.soak._channels import soak_channels
from tests.soak._full_size import soak_full_size
from tests.soak._run import soak
from tests.soak._tubes import soak_tubes


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.soak", description="Test leases, channels or tubes under faults."
    )
    parser.add_argument("--seconds", type=float, default=600, help="duration per store (default: 600)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="random seed")
    parser.add_argument("--store", choices=("embedded", "etcd"), help="run on this store only")
    parser.add_argument("--rpc", choices=("gateway", "etcd3py"), help="one transport for all calls to etcd")
    parser.add_argument("--channels", action="store_true", help="soak channels instead of leases")
    parser.add_argument("--tubes", action="store_true", help="soak tubes instead of leases")
    parser.add_argument("--server", choices=("played", "real"), help="with --tubes: run this server only")
    parser.add_argument("--full-size", action="store_true", help="conformance rows A117 and A118 at full size")
    given = parser.parse_args()
    if given.full_size:
        soak_full_size(partial(print, flush=True))
        return 0
    faulthandler.dump_traceback_later(2 * given.seconds + 300, exit=True)  # in case of a hang
    say, broken = partial(print, flush=True), 0
    only, places = (given.server, ("played", "real")) if given.tubes else (given.store, ("embedded", "etcd"))
    kind = "server" if given.tubes else "store"
    for store in (only,) if only else places:
        say(f"{store} {kind}, {given.seconds:g} s, seed {given.seed}")
        if given.tubes:
            ledger = soak_tubes(store, given.seconds, given.seed, say)
        elif given.channels:
            ledger = soak_channels(store, given.seconds, given.seed, say)
        else:
            ledger = soak(store, given.seconds, given.seed, say, **({"rpc": given.rpc} if given.rpc else {}))
        for name, number in sorted(ledger.counts.items()):
            say(f"    {name:40} {number:7}")
        say(f"{store} {kind}, seed {given.seed}: {ledger.broken or 'no'} promises broken\n")
        broken += ledger.broken
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
