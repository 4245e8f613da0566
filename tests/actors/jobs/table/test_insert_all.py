"""Conformance: atomic inserts and unique keys, with both the async and the blocking calls."""

import time
from contextlib import closing
from operator import attrgetter

import pytest
import trio

from actors._jobs.table._blocking import _create
from actors._jobs.table._values import Failure, Inserted, State

from ._table import HOUR, KEYS, ids, new, stored
from .conftest import url_of


@pytest.fixture(params=["memory", "sqlite", "sqlite-blocking", "postgres", "postgres-blocking"])
def producer(request):
    return request.param


@pytest.fixture
def table_url(request, producer):
    return url_of(request, producer.removesuffix("-blocking"))


@pytest.fixture
def insert_all(table, producer):
    if not producer.endswith("-blocking"):
        yield lambda *jobs: table.jobs.insert_all(jobs)
        return
    with closing(_create(table.url, "shop")) as store:
        yield lambda *jobs: trio.to_thread.run_sync(store.insert_all, jobs, time.monotonic() + 60)


async def test_jobs_are_stored_in_order_and_only_once(table, insert_all):
    jobs = [new("c"), new("r", "r"), new("b"), new("later", delay=HOUR), new("a"), new("b")]
    assert await insert_all() == Inserted([])
    for _ in range(2):
        assert await insert_all(*jobs) == Inserted(ids(jobs))
    assert (await table.listed(State.READY), await table.listed(State.SCHEDULED)) == (["c", "b", "a"], ["later"])
    assert await table.listed(State.READY, "r") == ["r"]


@pytest.mark.parametrize(("delay", "state"), [(0.0, State.READY), (HOUR, State.SCHEDULED)])
async def test_a_long_batch_keeps_its_order_and_fields_up_to_the_capacity(table, insert_all, delay, state):
    fields = {"module": "shop.tâches", "headers": '{"a": "b"}', "secret": "x", "priority": 2}
    jobs = [new(f"{-n}", capacity=300, delay=delay, unique_key=f"u{n}" * (n % 2), **fields) for n in range(300)]
    jobs[40] = jobs[40]._replace(arguments=bytes(50_000))
    assert await insert_all(*jobs[:100]) == Inserted(ids(jobs[:100]))
    assert await insert_all(*jobs, new("extra")) == Inserted([], "q")
    assert await insert_all(*jobs) == Inserted(ids(jobs))
    names = ("id", "arguments", "unique_key", "lock_key", *fields)
    found = await table.jobs.page("q", state, 1000)
    assert [*map(attrgetter(*names), found)] == [*map(attrgetter(*names), jobs)]
    assert await insert_all(new("extra")) == Inserted([], "q")


@pytest.mark.parametrize("count", [1, 2])
async def test_all_fields_reach_the_row_and_the_claim(table, insert_all, count):
    fields = {"module": "shop.tâches", "headers": '{"traceparent": "00-\\u00e9"}', "secret": "x", "priority": 2}
    await table.add("plain")
    await table.add("inserted", lock_key="inserted", **fields)
    await insert_all(*(new(name, lock_key=name, unique_key=name, **fields) for name in "ab"[:count]))
    worker = await table.worker()
    await worker.session.survey()
    for name in "inserted", "a":
        job = await table.jobs.get("q", name)
        assert {field: getattr(job, field) for field in fields} == fields
        assert (job.lock_key, job.unique_key, job.holds) == (name, "a" * (name == "a"), True)
        assert job in await table.jobs.page("q", State.READY, 9)
    claimed = [(job.module, job.headers, job.has_lock) for job in await worker.claim()]
    assert claimed == [(fields["module"], fields["headers"], True)] * (count + 1) + [("", "", False)]


@pytest.mark.parametrize("exists", [False, True])
async def test_nothing_is_stored_if_a_queue_lacks_room(table, insert_all, exists):
    if exists:
        await table.add("old", queue="r", capacity=3)
    fitting = [new(name, "r", 2 + exists) for name in "ab"]
    assert await insert_all(new("q", unique_key="u"), *fitting, new("c", "r", 2 + exists)) == Inserted([], "r")
    assert await table.jobs.get("q", "q") is await table.jobs.get("r", "a") is None
    for _ in range(2):  # A repeat needs no room.
        assert await insert_all(*fitting) == Inserted(["a", "b"])
    assert await insert_all(new("c", "r", 2 + exists)) == Inserted([], "r")


async def test_room_in_the_first_queue_of_a_batch_does_not_stand_for_the_others(table, insert_all):
    await table.add("old", capacity=10**9)
    first, fitting, extra = new("a", capacity=10**9), new("b", "r", 1), new("c", "r", 1)
    assert await insert_all(first, fitting, extra) == Inserted([], "r")
    assert await insert_all(first, fitting) == Inserted(["a", "b"])
    assert await insert_all(new("d", capacity=10**9), extra) == Inserted([], "r")
    assert await table.listed(State.READY) == ["old", "a"]


@pytest.mark.parametrize("lock_key", ["", "k"])
async def test_a_batch_of_new_unique_keys_keeps_its_order_and_respects_the_capacity(table, insert_all, lock_key):
    jobs = [new(name, capacity=3, unique_key=name, lock_key=lock_key) for name in "cabd"]
    assert await insert_all(*jobs) == Inserted([], "q")
    for _ in range(2):
        assert await insert_all(*jobs[:3]) == Inserted(["c", "a", "b"])
    worker, started = await table.worker(), []
    for _ in range(3):
        await worker.session.survey()
        started += ids(claimed := await worker.claim(1))
        await worker.settle(claimed, "succeeded")
    assert started == ["c", "a", "b"]
    assert (await insert_all(*jobs[:2])).ids == ["c", "a"]  # A repeated call, after the claims have freed the keys.
    assert await table.listed(State.READY) == []


async def test_a_duplicate_changes_nothing_and_needs_no_room(table, insert_all):
    jobs = [new("a", capacity=1, unique_key="u", delay=HOUR), new("b", capacity=1, unique_key="u")]
    assert await insert_all(*jobs) == Inserted(["a", "a"])
    before = await table.jobs.get("q", "a")
    assert await insert_all(new("c", capacity=1, unique_key="u", priority=5)) == Inserted(["a"])
    assert await insert_all(new("d", "r"), *jobs) == Inserted(["d", "a", "a"])
    assert [await table.jobs.get("q", name) for name in "abc"] == [before, None, None]


async def test_a_unique_key_is_exact_and_belongs_to_one_queue_of_one_app(table, insert_all):
    await (await table.other_client("blog")).insert_all([new("blog", unique_key=KEYS[0])])
    await insert_all(new("r", "r", unique_key=KEYS[0]))
    first, second = ([new(f"{round}{n}", unique_key=key) for n, key in enumerate(KEYS)] for round in "ab")
    assert await insert_all(*first) == await insert_all(*second) == Inserted(ids(first))
    assert [job.unique_key for job in await table.jobs.page("q", State.READY, 99)] == KEYS


async def test_a_blocked_job_has_its_unique_key(table, insert_all):
    await insert_all(new("a", lock_key="k"), new("b", lock_key="k", unique_key="u"))
    worker = await table.worker()
    await worker.session.survey()
    assert ids(await worker.claim()) == ["a"]
    assert await insert_all(new("c", lock_key="k", unique_key="u")) == Inserted(["b"])


@pytest.mark.parametrize("outcome", ["waiting", "crashed", "failed"])
async def test_the_first_claim_frees_a_unique_key_for_good(table, insert_all, outcome):
    await insert_all(new("a", unique_key="u"))
    worker = await table.worker()
    claimed = await worker.claim()
    assert await insert_all(new("b", unique_key="u")) == Inserted(["b"])
    await worker.settle(claimed, outcome, failure=Failure() if outcome == "failed" else None)
    await table.jobs.retry("q")
    assert await insert_all(new("a", unique_key="u")) == Inserted(["a"])
    assert await insert_all(new("c", unique_key="u")) == Inserted(["b"])
    assert {job.id: job.unique_key for job in await table.jobs.page("q", State.READY, 9)} == {"a": "", "b": "u"}


async def test_deleting_a_job_frees_its_unique_key(table, insert_all):
    await insert_all(new("a", unique_key="u"))
    await table.jobs.discard("q", failed=False)
    assert await insert_all(new("b", unique_key="u")) == Inserted(["b"])


async def test_a_copy_keeps_its_unique_key_unless_another_job_has_it(table, insert_all):
    await insert_all(new("a", unique_key="u"))
    copies = [stored(name, at, unique_key=key) for name, at, key in (("b", 1.0, "u"), ("c", 2.0, "v"), ("d", 3.0, "v"))]
    await table.jobs.hold(copies, 100, "source", 1)
    await table.jobs.hold(copies, 100, "source", 2)
    await table.jobs.release_held("bcd")
    assert [(await table.jobs.get("q", name)).unique_key for name in "abcd"] == ["u", "", "v", ""]
    assert await insert_all(new("e", unique_key="v")) == Inserted(["c"])


async def test_concurrent_calls_agree_on_one_job_for_each_key_in_any_order(table, insert_all):
    found = []

    async def produce(name, keys, call):
        for round in range(3):
            result = await call(*(new(f"{name}{round}{key}", unique_key=f"{round}{key}") for key in keys))
            found.extend(result.ids)

    other = await table.other_client()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(produce, "a", "12345", insert_all)
        nursery.start_soon(produce, "b", "54321", insert_all)
        nursery.start_soon(produce, "c", "35142", lambda *jobs: other.insert_all(jobs))
        for name in "def":
            nursery.start_soon(produce, name, "3", insert_all)
    assert (len(found), len({*found})) == (54, 15)
    assert sorted({*found}) == sorted(await table.listed(State.READY))


@pytest.mark.parametrize("is_taken", [False, True])
async def test_a_job_that_returns_without_having_started_gets_its_key_back(table, insert_all, is_taken):
    await insert_all(new("a", unique_key="k\té"))
    [claim] = await (worker := await table.worker()).claim()
    if is_taken:
        await insert_all(new("b", unique_key="k\té"))
    await worker.settle([claim], "waiting", unique_key=claim.unique_key)
    assert (await table.jobs.get("q", "a")).unique_key == ("" if is_taken else "k\té")
    assert (await insert_all(new("c", unique_key="k\té"))).ids == ["b" if is_taken else "a"]


@pytest.mark.parametrize("change", [{"arguments": b"new"}, {"module": "moved"}])
async def test_a_declined_job_stands_only_for_calls_that_would_be_declined_too(table, insert_all, change):
    call = {"unique_key": "k", "arguments": b"old"}
    await insert_all(new("a", **call))
    [claim] = await (worker := await table.worker()).claim()
    await worker.settle([claim], "waiting", delay=30, result=b"unknown argument", unique_key=claim.unique_key)
    assert (await insert_all(new("b", **call))).ids == ["a"]
    assert (await insert_all(new("c", **call | change))).ids == ["c"]
    assert (await insert_all(new("d", **call | change))).ids == ["c"]
