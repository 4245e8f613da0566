"""Compare the client CPU cost of the two etcd transports."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import attrs
import trio

from benchmarks._common._harness import Case, Results, Stopwatch
from benchmarks.leases._server import EtcdProcess, lease_ids, store_case
from leases import NO_LEASE, Compare, EtcdStore, Put

KEY: Final = "bench/key"
VALUE: Final = b"v" * 128
RENEWAL_BATCH: Final = 100
"""Leases per renewal call, as a lease manager batches them."""


@attrs.frozen
class Operation:
    """A store call that returns its operation count, its concurrency, and the totals per transport.

    The totals are chosen so that both transports run for about the same time.
    """

    call: Callable[[EtcdStore], Awaitable[int]]
    callers: int
    gateway: int
    etcd3py: int


async def _renew(store: EtcdStore) -> int:
    return len(await store.keep_alive(lease_ids(RENEWAL_BATCH)))


async def _put(store: EtcdStore) -> int:
    await store.put(KEY, VALUE, lease=NO_LEASE)
    return 1


async def _get(store: EtcdStore) -> int:
    await store.get(KEY)
    return 1


async def _txn(store: EtcdStore) -> int:
    await store.commit([Compare.present(KEY)], [Put(KEY, VALUE, lease=NO_LEASE)])
    return 1


OPERATIONS: Final = {
    "renewal": Operation(_renew, 2, 5_000, 2_500),
    "put": Operation(_put, 8, 500, 200),
    "get": Operation(_get, 8, 800, 300),
    "txn": Operation(_txn, 8, 500, 200),
}


async def _repeat(watch: Stopwatch, n: int, url: str, operation: Operation) -> int:
    done = 0

    async def repeat(store: EtcdStore, goal: int) -> None:
        nonlocal done
        while done < goal:
            count = await operation.call(store)
            done += count

    async def together(store: EtcdStore, goal: int) -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(operation.callers):
                nursery.start_soon(repeat, store, goal)

    async with EtcdStore(url) as store:
        await _put(store)
        await together(store, 1)  # warm up connections and threads
        done = 0
        with watch:
            await together(store, n)
    return done


def cases(server: EtcdProcess) -> list[Case]:
    """Return a case for each operation and transport."""
    return [
        store_case(
            f"{rpc}.{name}", f"rpc.{name}", n, partial(_repeat, url=f"{server.url}?rpc={rpc}", operation=operation)
        )
        for name, operation in OPERATIONS.items()
        for rpc, n in (("gateway", operation.gateway), ("etcd3py", operation.etcd3py))
    ]


def lines(results: Results) -> list[str]:
    """Format the comparison, or return no lines if the cases did not run."""
    head = ["", f"{'per CPU second':<24}{'gateway':>14}{'etcd3py':>14}{'ratio':>8}", "-" * 60]
    rows: list[str] = []
    for name in OPERATIONS:
        native, threads = results.rate(f"gateway.{name}", "cpu"), results.rate(f"etcd3py.{name}", "cpu")
        times = results.ratio(f"gateway.{name}", f"etcd3py.{name}")
        if native is not None and threads is not None and times is not None:
            rows.append(f"{name:<24}{native:>14,.0f}{threads:>14,.0f}{times:>8.1f}")
    return head + rows if rows else []
