"""A `JobEnded` has the result of a job without `keep_result`, and nothing else has."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest

from actors import InvalidSetting, Request, handles
from actors.app import App, JobEnded
from actors.entities import Entity
from tests._polling import until

if TYPE_CHECKING:
    from decimal import Decimal

app = App("results", "embedded:")
seen = {}
consumed = []


@app.job
def text() -> str:
    return "é"


@app.job
async def numbers() -> list[int]:
    return [1, 2]


@app.job(process=True)
def in_child() -> int:
    return 7


@app.job
def mismatched() -> int:
    return "seven"


@app.job
def too_large() -> bytes:
    return bytes(1_000_001)


@app.job
def lazy() -> list[int]:
    return map(consumed.append, [1])


@app.job
def unsupported() -> object:
    return object()


@app.job
def unresolved() -> Decimal:
    return 1


@app.job
def unannotated():
    return 1


@dataclass
class Start(Request[list[str]]):
    names: list[str]


@dataclass
class Ends(Request[list[JobEnded]]):
    pass


@app.entity
class Collector(Entity[Start | Ends | JobEnded, list[JobEnded]]):
    @handles(Start)
    def start(self, msg):
        return [self.enqueue(globals()[name]) for name in msg.names]

    @handles(JobEnded)
    def ended(self, msg):
        try:
            seen[msg.name] = msg.result(globals()[msg.name])
        except InvalidSetting:
            seen[msg.name] = InvalidSetting
        self.state.append(msg)

    @handles(Ends)
    def ends(self, msg):
        return self.state


RESULTS = {"text": "é", "numbers": [1, 2]} | dict.fromkeys(
    ["mismatched", "too_large", "lazy", "unsupported", "unresolved", "unannotated"], InvalidSetting
)


@pytest.fixture(autouse=True)
def _nothing_seen():
    seen.clear()


def check(ids, ends, results):
    assert (seen, consumed) == (results, [])
    expected = {JobEnded(id=id, name=name, state="succeeded") for id, name in zip(ids, results, strict=True)}
    assert set(ends) == expected
    with pytest.raises(InvalidSetting, match="stored copy"):
        next(each for each in ends if each.name == "text").result(text)


async def test_the_handler_gets_each_result_that_can_be_serialized_and_every_job_succeeds(any_url):
    results = RESULTS | {"in_child": 7}
    async with app.open(store=any_url):
        ref = app.ref(Collector, "a")
        ids = await ref.ask(Start([*results]))
        check(ids, await until(lambda: ref.ask(Ends()), accepts=lambda ends: len(ends) == len(ids)), results)
        with pytest.raises(InvalidSetting, match="keeps no result"):
            await text.result(ids[0])
        found = await app._route.running().jobs.control.find(ids[0])
        assert (found.result, found.job.arguments, found.expires_at) == (b"", b"", None)


def test_a_synchronous_test_gets_the_same_results():
    with app.testing() as jobs:
        ids = app.ref(Collector, "a").ask_sync(Start([*RESULTS]))
        jobs.run()
        check(ids, app.ref(Collector, "a").ask_sync(Ends()), RESULTS)
