"""Differential tests: random calls give the same results on the embedded store and on other backends."""

from collections.abc import Iterator
from random import Random
from typing import Any

import attrs
import pytest
from msgspec.structs import replace

from leases import (
    Action,
    Batch,
    Changed,
    Compare,
    CoordinationStore,
    Delete,
    DeletePrefix,
    Get,
    KeyValue,
    LeaseContractViolation,
    LeaseNotFound,
    List,
    Page,
    Put,
    Removed,
    StoreLimits,
)
from leases.memory import MemoryStore
from tests._scale import scaled
from tests.leases._backends import ETCD, MEMORY, Backend
from tests.leases._etcd import EtcdServer

KEYS = ("a", "a/1", "a/2", "ab", "b", "é", "\uffff", "\U00010000")
PREFIXES = ("", "a", "a/", "b", "é", "c")
TTL = 600


@pytest.fixture(scope="module")
def servers() -> Iterator[dict[str, EtcdServer]]:
    """Provide dedicated servers, because another test's expiring lease would advance the revision."""
    opened: dict[str, EtcdServer] = {}
    yield opened
    for server in opened.values():
        server.stop()


@pytest.fixture(params=[MEMORY[1], "sqlite", *ETCD])
def other(request: pytest.FixtureRequest, servers: dict[str, EtcdServer]) -> Backend:
    if request.param in MEMORY:
        return Backend(request.param)
    if request.param == "sqlite":
        return Backend("sqlite", url=f"sqlite:{request.getfixturevalue('tmp_path')}/state.db")
    pytest.importorskip("leases.etcd")
    binary = "alternate" if request.param == "etcd-alternate" else "default"
    if binary not in servers:
        server = EtcdServer(binary, name=f"beside-{binary}")
        server.start()
        servers[binary] = server
    return Backend(request.param, servers[binary])


@attrs.define
class StorePair:
    """The embedded store and a second store whose revisions are offset by `ahead`."""

    memory: MemoryStore
    other: CoordinationStore
    ahead: int
    random: Random
    leases: list[int] = attrs.field(factory=list)
    granted: int = 0

    @property
    def revision(self) -> int:
        return self.memory.state().revision

    async def both(self, name: str, *arguments: object, **options: object) -> object:
        """Run a call on both stores. They must reject the same transactions."""
        answers = [await outcome(store, name, *arguments, **options) for store in (self.memory, self.other)]
        assert to_embedded_revisions(answers[1], self.ahead) == answers[0], (name, arguments, options)
        return answers[0]

    # -- steps

    async def grant(self) -> None:
        self.granted += 1
        lease_id = self.random.getrandbits(62) + 1
        await self.both("grant", TTL, lease_id=lease_id)
        self.leases.append(lease_id)

    async def revoke(self) -> None:
        if self.leases:
            await self.both("revoke", self.leases.pop(self.random.randrange(len(self.leases))))

    async def keep_alive(self) -> None:
        await self.both("keep_alive", [*self.leases, 999])

    async def look(self) -> None:
        for lease_id in self.leases:
            found = [await store.time_to_live(lease_id, keys=True) for store in (self.memory, self.other)]
            assert found[0].keys == found[1].keys
            assert found[0].ttl == found[1].ttl == TTL

    async def past(self) -> None:
        revision = self.random.randint(1, self.revision)
        await self.at(revision, "get", self.random.choice(KEYS))
        after = self.random.choice(("", *KEYS))
        limit, keys_only = self.random.choice((0, 1, 2)), self.random.random() < 0.5
        await self.at(revision, "range", self.prefix(), limit=limit, after=after, keys_only=keys_only)

    async def at(self, revision: int, name: str, *arguments: object, **options: object) -> None:
        expected = await outcome(self.memory, name, *arguments, **options, revision=revision)
        found = await outcome(self.other, name, *arguments, **options, revision=revision + self.ahead)
        assert to_embedded_revisions(found, self.ahead) == expected

    async def transact(self) -> None:
        compares = [self.compare() for _ in range(self.random.choice((0, 1, 1, 2)))]
        branches = [[self.action() for _ in range(self.random.choice((1, 2, 3)))] for _ in range(2)]
        expected = await outcome(self.memory, "transact", compares, *branches)
        there = [shifted(compare, self.ahead) for compare in compares]
        assert to_embedded_revisions(await outcome(self.other, "transact", there, *branches), self.ahead) == expected

    # -- parts

    def prefix(self) -> str:
        return self.random.choice(PREFIXES)

    def lease(self) -> int:
        return self.random.choice((0, 0, 0, *self.leases, *self.leases, 999 if self.random.random() < 0.3 else 0))

    def compare(self) -> Compare:
        random = self.random
        field: Any = random.choice(("create_revision", "mod_revision", "version", "value", "lease"))
        operand = {
            "value": random.choice((b"", b"1", b"2")),
            "version": random.randint(0, 3),
            "lease": random.choice((0, *self.leases)),
        }.get(field, random.randint(0, self.revision))
        relation: Any = random.choice(("=", "!=", "<", ">"))
        return Compare(random.choice(KEYS), field, relation, operand)

    def action(self) -> Action:
        random, key = self.random, self.random.choice(KEYS)
        kinds: list[Action] = [
            *[Put(key, random.choice((b"", b"1", b"2")), lease=self.lease())] * 4,
            Delete(key),
            DeletePrefix(random.choice(PREFIXES[1:])),
            Get(key),
            List(self.prefix(), limit=random.choice((0, 1, 2)), keys_only=random.random() < 0.5),
        ]
        return random.choice(kinds)


async def outcome(store: CoordinationStore, name: str, *arguments: object, **options: object) -> object:
    try:
        return await getattr(store, name)(*arguments, **options)
    except (LeaseNotFound, LeaseContractViolation) as error:
        if not isinstance(error, LeaseNotFound) and "Invalid transaction" not in str(error):
            raise
        return type(error)


def to_embedded_revisions(answer: Any, ahead: int) -> Any:
    """Translate a result to the revisions of the embedded store."""
    match answer:
        case tuple():
            return tuple(to_embedded_revisions(part, ahead) for part in answer)
        case KeyValue():
            created, modified = answer.create_revision - ahead, answer.mod_revision - ahead
            return replace(answer, create_revision=created, mod_revision=modified)
        case Changed():
            return Changed(to_embedded_revisions(answer.item, ahead))
        case Removed():
            return Removed(answer.key, answer.revision - ahead)
        case Page():
            return replace(answer, items=to_embedded_revisions(answer.items, ahead), revision=answer.revision - ahead)
        case _ if hasattr(answer, "answers"):
            return replace(
                answer, answers=to_embedded_revisions(answer.answers, ahead), revision=answer.revision - ahead
            )
        case _:
            return answer


def shifted(compare: Compare, ahead: int) -> Compare:
    """Translate a comparison to the revisions of the other store. Absent keys have no revision in either."""
    if compare.field in ("create_revision", "mod_revision") and compare.operand:
        return Compare(compare.key, compare.field, compare.relation, int(compare.operand) + ahead)
    return compare


async def changes(store: CoordinationStore, after: int, last: int) -> list[object]:
    """Read all changes, checking that no revision is split across batches."""
    found, batch = list[object](), Batch((), 0)
    async with store.watch("", after=after) as watch:
        while batch.revision < last:
            batch = await watch.receive()
            found += batch.changes
    return found


@pytest.mark.parametrize("seed", range(scaled(1, 4)))
async def test_embedded_store_matches_etcd_on_random_calls(other: Backend, seed: int) -> None:
    limits = StoreLimits(min_ttl=2)
    async with other.open("beside") as store:
        ahead = (await store.status()).revision - 1
        pair = StorePair(MemoryStore(limits=limits), store, ahead, Random(seed))
        steps = [pair.grant, pair.revoke, pair.keep_alive, pair.look, pair.past, *[pair.transact] * 8]
        for _ in range(80):
            await pair.random.choice(steps)()
            assert (await store.status()).revision - ahead == pair.revision
        assert pair.revision > 15
        last = pair.revision
        assert to_embedded_revisions(tuple(await changes(store, ahead + 1, last + ahead)), ahead) == tuple(
            await changes(pair.memory, 1, last)
        )
        for lease_id in pair.leases:
            await store.revoke(lease_id)
