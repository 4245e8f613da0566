"""A process that allocates IDs on request: `python -m tests.leases.ids._cache_child URL DIRECTORY`."""

import json
import os
import sys

import trio

from leases import BlockCache, EtcdStore, IdAllocator, LeasesError


async def main(url: str, directory: str) -> None:
    """Print allocated IDs, then an empty list when the request is complete."""
    cache = BlockCache(directory)
    async with EtcdStore(url) as store, trio.lowlevel.FdStream(os.dup(0)) as orders:
        async for order in orders:
            left = int(order)
            while left > 0:
                try:
                    async with IdAllocator(store, "orders", block=5, cache=cache) as ids:
                        for count in (1, 3, 1, 2):
                            print(json.dumps(await ids.take(count)), flush=True)
                            left -= count
                except LeasesError as error:
                    print(error, file=sys.stderr)
                    await trio.sleep(0.05)
            print("[]", flush=True)


if __name__ == "__main__":
    trio.run(main, sys.argv[1], sys.argv[2])
