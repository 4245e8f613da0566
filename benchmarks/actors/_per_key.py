"""The cost of `per_key`: an ask against a dictionary of refs, the memory of a key, and growth as keys come and go.

The cases run in child processes, because the garbage collector would charge other cases for 100,000 live actors.
`python -m benchmarks.actors._per_key asks KEYS` is a `Worker`, and `... churn KEYS` prints one line of JSON.
"""

import contextlib
import functools
import json
import sys
from collections.abc import Generator
from itertools import cycle, islice
from typing import Final

import attrs
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, PerKey, handles, open_system
from benchmarks._common._harness import Case, Sample, Stopwatch
from benchmarks._common._idle import resident
from benchmarks._common._processes import Worker, run_once
from benchmarks._common._results import Figure
from benchmarks.actors._cases import Take

_COMMAND: Final = (sys.executable, "-m", "benchmarks.actors._per_key")
_SIZES: Final = (1_000, 100_000)
_ASKS: Final = 300_000
_CHURN_KEYS: Final = 1_000_000
#: The number of keys that are live at a time in the churn case.
_BATCH: Final = 1_000

FIGURES: Final = (
    *(
        Figure(
            f"per_key_{size}_vs_dict",
            f"cost of an ask through per_key / a dictionary of refs, {size:,} keys",
            f"tenure.per_key_{size}",
            f"tenure.dict_{size}",
            2,
            "cost",
        )
        for size in _SIZES
    ),
    Figure("bytes_per_key", "resident memory of a key among 100,000", "tenure.per_key_100000", "", 5_000, "bytes"),
    # The smallest leak is a pointer of 8 bytes for each key. Less than 1 byte is the allocator's noise.
    Figure("growth_per_key", "bytes of growth for each key that has expired", "tenure.key_churn", "", 1, "bytes"),
)


class Account(Actor[Take]):
    """An actor that sums the requests for one key."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.total = 0

    @handles(Take)
    def take(self, msg: Take) -> int:
        self.total += msg.amount
        return self.total


@contextlib.contextmanager
def ask_cases(scale: float) -> Generator[list[Case]]:
    """Yield both cases for each size. They share a process, which keeps its actors for all rounds."""
    with contextlib.ExitStack() as stack:
        cases: list[Case] = []
        for size in _SIZES:
            worker = stack.enter_context(Worker([*_COMMAND, "asks", str(max(1, int(size * scale)))]))
            for kind in ("per_key", "dict"):
                run = functools.partial(worker.run, kind, within=600)
                cases.append(Case(f"tenure.{kind}_{size}", f"keys_{size}", _ASKS, run))
        yield cases


def churn_case(scale: float) -> Case:
    """Return the case in which keys come and go. It takes minutes, so all rounds share the result of one run."""

    @functools.cache
    def run(keys: int) -> Sample:
        return Sample(**run_once([*_COMMAND, "churn", str(keys)], within=3600))

    return Case("tenure.key_churn", "key_churn", max(2 * _BATCH, int(_CHURN_KEYS * scale)), run, fixed=True)


def _print(sample: Sample) -> None:
    print(json.dumps(attrs.asdict(sample)), flush=True)


async def _serve_asks(size: int) -> None:
    """Start `size` actors of each kind. Then, for each input line, time asks that go to every key in turn."""
    msg = Take(1)
    async with open_system(name="bench") as system:
        accounts = await system.per_key(Account, idle_timeout=3600, max_keys=size)
        before = resident()
        keys = [f"user-{number}" for number in range(size)]
        for key in keys:
            await accounts.ask(key, msg)
        await wait_all_tasks_blocked()
        extra = {"bytes_each": (resident() - before) / size}
        refs = {key: await system.spawn(Account, key) for key in keys}
        for ref in refs.values():
            await ref.ask(msg)
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            kind, count = line.split()
            turns = islice(cycle(keys), int(count))
            with Stopwatch() as watch:
                if kind == "per_key":
                    for key in turns:
                        await accounts.ask(key, msg)
                else:
                    for key in turns:
                        await refs[key].ask(msg)
            _print(Sample(int(count), watch.wall, watch.cpu, extra))


async def _come_and_go(accounts: PerKey[str, Take], batches: range) -> None:
    """Send a message to each key of a batch of new keys, and wait for them all to expire before the next batch."""
    msg = Take(1)
    for batch in batches:
        for number in range(_BATCH):
            accounts.tell(f"user-{batch}-{number}", msg)
        while accounts.keys:  # noqa: ASYNC110
            await trio.sleep(0.005)


async def _churn(keys: int) -> None:
    """Measure the growth of resident memory over `keys` new keys, after a tenth as many have filled the caches."""
    batches = keys // _BATCH
    async with open_system(name="bench") as system:
        accounts = await system.per_key(Account, idle_timeout=0.01)
        await _come_and_go(accounts, range(-batches // 10, 0))
        before = resident()
        with Stopwatch() as watch:
            await _come_and_go(accounts, range(batches))
        count = batches * _BATCH
        _print(Sample(count, watch.wall, watch.cpu, {"bytes_each": (resident() - before) / count}))


if __name__ == "__main__":
    trio.run({"asks": _serve_asks, "churn": _churn}[sys.argv[1]], int(sys.argv[2]))
