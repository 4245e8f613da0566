"""Watches and history on PostgreSQL: order, gaps, hints, and agreement with the memory store."""

from contextlib import AsyncExitStack
from random import Random

import pytest
import trio

from leases import (
    NO_LEASE,
    Compacted,
    Compare,
    Delete,
    DeletePrefix,
    Get,
    LeasesError,
    List,
    MemoryStore,
    Put,
    open_store,
)
from leases.postgres import _routines
from tests._polling import until as eventually
from tests._postgres import sql, until
from tests._scale import scaled

from ._helpers import put, receive, writes_blocked

pytestmark = pytest.mark.system

KEYS = ["a", "a/", "a/1", "a/1/x", "a/2", "a0", "b/\0", "b/é", "b/\U0010ffff"]
PREFIXES = ["a", "a/", "a/1", "b/", "c"]
LISTENING = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND query LIKE '%LISTEN tenure'"


def other_process(url, name="other"):
    """Return a URL that shares no connections with `url`."""
    return f"{url}&application_name={name}"


async def test_concurrent_writers_leave_no_gaps_for_fast_slow_and_late_receivers(postgres_schema, no_checks):
    written = []

    async def write(store, name):
        for number in range(10):
            keys = [f"{prefix}{name}/{number}/{index}" for prefix in ("a/", "a/b/", "c/") for index in range(10)]
            result = await store.commit([], [Put(key, b"", lease=NO_LEASE) for key in keys])
            written.extend((result.revision, index, key) for index, key in enumerate(keys))

    async def check(stream, prefix, count):
        found = [(change.revision, change.key) for change in await receive(stream, count)]
        await eventually(lambda: len(written) == 3600)
        assert found == [(revision, key) for revision, _, key in sorted(written) if key.startswith(prefix)]

    async with open_store(postgres_schema) as store, AsyncExitStack() as stack:
        start = (await store.status()).revision
        writers = [await stack.enter_async_context(open_store(other_process(postgres_schema, n))) for n in range(3)]
        counts = {"": 3600, "a/": 2400, "a/b": 1200, "c/0": 400}
        streams = {prefix: await stack.enter_async_context(store.watch(prefix, after=start)) for prefix in counts}
        async with store.watch("", after=start) as slow:
            async with trio.open_nursery() as nursery:
                for prefix, stream in streams.items():
                    nursery.start_soon(check, stream, prefix, counts[prefix])
                for number in range(12):
                    nursery.start_soon(write, writers[number % 3], f"{number % 3}-{number}")
            await check(slow, "", 3600)
        async with store.watch("a/", after=start) as late:
            await check(late, "a/", 2400)


async def test_a_full_watch_reports_a_compaction_after_what_it_has(postgres_schema):
    async with open_store(postgres_schema) as store:
        start = (await store.status()).revision
        async with store.watch("", after=start) as slow, store.watch("", after=start) as fast:
            for _ in range(8):
                last = await put(store, "large", bytes(_routines.BATCH_BYTES // 4))
                await receive(fast, 1)
            await store.compact(last)
            assert [change.revision - start for change in await receive(slow, 4)] == [1, 2, 3, 4]
            with pytest.raises(Compacted):
                await slow.receive()
            await put(store, "next")
            assert (await receive(fast, 1))[0].key == "next"


async def test_hints_wake_the_watches_of_another_process(postgres_url, no_checks):
    async with open_store(postgres_url) as store, open_store(other_process(postgres_url)) as other:
        start = (await store.status()).revision
        async with store.watch("jobs/a/1", after=start) as stream:
            await until(postgres_url, LISTENING)
            for _ in range(3):  # The second put of each round is too early for a hint of its own.
                await put(other, "unrelated/1")
                await put(other, "jobs/a/1/x")
                await receive(stream, 1)
            await other.delete_prefix("jo")
            await receive(stream, 1)
            lease = await other.grant(60)
            await other.put("jobs/a/1", b"", lease=lease.id)
            await receive(stream, 1)
            await other.revoke(lease.id)
            await receive(stream, 1)
            assert sql(postgres_url, LISTENING.replace("1", "pg_terminate_backend(pid)", 1))
            await put(other, "jobs/a/1")
            await receive(stream, 1)


@pytest.mark.parametrize("opened_at", [0, 15], ids=["before", "during"])
async def test_a_watch_receives_the_end_of_a_burst_that_has_no_hint(postgres_url, no_checks, opened_at):
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        store, other = await enter(open_store(postgres_url)), await enter(open_store(other_process(postgres_url)))
        start = (await store.status()).revision
        await enter(store.watch("unrelated/", after=start))
        await until(postgres_url, LISTENING)
        keys = [f"jobs/{number}" for number in range(40)]
        for number, key in enumerate(keys):
            if number == opened_at:
                stream = await enter(store.watch("jobs/", after=start))
            await put(other, key)
        assert [change.key for change in await receive(stream, len(keys))] == keys


async def test_polling_makes_up_for_lost_hints(postgres_url, frequent_checks):
    async with open_store(postgres_url) as store, open_store(other_process(postgres_url)) as other:
        other._writer._hints.begin = lambda *_: None
        other._writer._hints.committed = lambda _: None
        async with store.watch("", after=(await store.status()).revision) as stream:
            await until(postgres_url, LISTENING)
            for key in "ab":
                await put(other, key)
                assert (await receive(stream, 1))[0].key == key


async def test_a_cancelled_caller_can_reuse_its_list_of_actions(postgres_url):
    async with open_store(postgres_url) as store:
        actions = [Put("a", b"", lease=NO_LEASE)]
        with writes_blocked(postgres_url):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(store.commit, [], actions)
                await until(postgres_url, "SELECT 1 FROM pg_locks WHERE NOT granted")
                nursery.cancel_scope.cancel()
            actions[:] = [List("")]
        assert await store.get("a") is not None


def random_call(random, head):
    """Return a call that works on either store, given the revision at which that one started."""
    key, prefix, lease = random.choice(KEYS), random.choice(PREFIXES), random.randint(1, 3)
    at, limit = random.randint(max(1, head - 8), head + 1), random.randrange(4)

    def action():
        key, prefix = random.choice(KEYS), random.choice(PREFIXES)
        write = Put(key, random.randbytes(random.randrange(2)), lease=random.choice([0, 0, 0, 1, 2]))
        return random.choice([write] * 6 + [Delete(key), DeletePrefix(prefix), Get(key), List(prefix, limit, at % 2)])

    then, otherwise = ([action() for _ in range(random.randrange(4))] for _ in range(2))
    field, relation = random.choice(_routines.COMPARED_FIELDS), random.choice(_routines.RELATIONS)

    def transact(store, base):
        operand = {"value": b"\x80", "version": limit, "lease": limit}.get(field, limit and base + at)
        return store.transact([Compare(key, field, relation, operand)], then, otherwise)

    after = random.choice(["", key])
    return random.choice(
        [transact] * 8
        + [lambda store, base: store.range(prefix[:-1], limit=limit, after=after, revision=base + at)] * 4
        + [
            lambda store, base: store.get(key, revision=base + at),
            lambda store, base: store.compact(base + max(1, at - 3)),
            lambda store, _: store.grant(600, lease_id=lease),
            lambda store, _: store.grant(600, lease_id=lease),
            lambda store, _: store.revoke(lease),
        ]
    )


def relative(value, base):
    """Return plain data in which revisions count from `base`."""
    if isinstance(value, (tuple, list)):
        return [relative(one, base) for one in value]
    fields = {name: getattr(value, name) for name in getattr(value, "__struct_fields__", ())}
    return {name: one - base if "revision" in name else relative(one, base) for name, one in fields.items()} or value


@pytest.mark.parametrize("seed", range(scaled(1, 3)))
async def test_random_calls_agree_with_the_memory_store(postgres_schema, seed):
    async def outcome(call, store, base):
        try:
            return relative(await call(store, base), base)
        except LeasesError as error:
            return type(error)

    async with open_store(postgres_schema) as real, MemoryStore() as model:
        random, base, offset = Random(seed), await put(real, "start"), await put(model, "start")
        async with real.watch("a/", after=base) as actual, model.watch("a/", after=offset) as expected:
            for _ in range(500):
                call = random_call(random, max(1, model.state().revision - offset))
                before = model.state().revision
                assert await outcome(call, real, base) == await outcome(call, model, offset)
                if (await model.range("a/", revision=before)).items != (await model.range("a/")).items:
                    changes = await receive(expected, 1)
                    assert relative(await receive(actual, len(changes)), base) == relative(changes, offset)
