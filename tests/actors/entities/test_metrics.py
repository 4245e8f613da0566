"""The Prometheus collector."""

from functools import partial
from types import SimpleNamespace

import attrs
import pytest
import trio

from actors import ActorCrashed, MailboxFull
from actors.entities import EntityMetrics
from leases import StoreUnavailable
from tests._prometheus import numbers_of

from ._journal import Journal, Script, Write, in_order


def scrape(entities):
    return numbers_of(EntityMetrics(entities).render()[1], "tenure_entities_", store="embedded:")


async def test_turns_activations_and_commits_are_counted(serve, faults, autojump_clock):
    faults.delay = 0.25
    async with serve(max_active=2) as entities:
        for key in "abcaa":
            await entities.ref(Journal, key).ask(Write("line"), request_id="same")
        with pytest.raises(ActorCrashed):
            await entities.ref(Journal, "a").ask(Script(fail=True))
        assert {series: value for series, value in scrape(entities).items() if value} == {
            ("active", "Journal"): 2,
            ("activations_total", "Journal"): 4,
            ("turns_total", "Journal", "committed"): 3,
            ("turns_total", "Journal", "duplicate"): 2,
            ("turns_total", "Journal", "failed"): 1,
            ("owned_partitions", "Journal"): 64,
            ("partitions", "Journal"): 64,
            ("commits_total",): 6,
            ("commit_seconds_total",): pytest.approx(1.5),
        }


async def test_timeouts_and_overload_are_counted(serve, autojump_clock):
    async with serve(max_queued=2) as entities:
        results = await in_order(*(entities.ref(Journal, "a").ask(Script(sleep=9), timeout=1) for _ in range(5)))
        assert (
            sum(isinstance(result, MailboxFull) for result in results)
            == scrape(entities)["rejected_requests_total",]
            == 3
        )
        assert scrape(entities)["timeouts_total",] == 2


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_store_errors_and_dead_letters_are_counted(serve, faults, autojump_clock):
    async with serve(partial(Journal, rejected=["bad"]), max_attempts=1) as entities:
        faults.errors["commit"] += [StoreUnavailable("embedded:", "commit", "down")] * 2
        await entities.ref(Journal, "a").ask(Script(tell=(("b", "bad"),)))
        await trio.sleep(11)
        numbers = scrape(entities)
        assert (numbers["store_errors_total",], numbers["dead_letters",], numbers["due_messages",]) == (2, 1, 0)


async def test_types_beyond_the_label_limit_are_summed(serve, autojump_clock):
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Write("line"))
        snapshot = entities.snapshot()
    types = tuple(attrs.evolve(snapshot.types[0], name=f"Type{number}") for number in range(203))
    numbers = scrape(SimpleNamespace(snapshot=lambda: attrs.evolve(snapshot, types=types)))
    assert (numbers["active", "Type199"], numbers["active", "other"]) == (1, 3)
