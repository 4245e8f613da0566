"""Tenure's guarantees hold under random faults, and the checks fail when a bug is planted."""

import os
import subprocess
import sys
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from actors import Terminated
from actors._model.mailbox._queue import MessageQueue
from actors.entities._runtime._activation import Activation
from actors.entities._runtime._committer import GroupCommitter
from actors.entities._stores._common import is_empty
from actors.entities._stores._memory import MemoryEntityClient
from actors.entities._stores._sqlite import _queries
from actors.mq._producer._commit_tracker import CommitTracker
from actors.testing import SimulationFailed, run_simulation
from actors.tubes._wal import _log
from leases import Compare, HeldClaim
from lifecycle import persist
from tests._scale import sample, scaled
from tools.conformance import ROOT

from ._scenarios import SCENARIOS

pytestmark = pytest.mark.actor_system(unread_failures=RuntimeError)  # The handlers of the bank raise it at random.

ON_POSTGRESQL = [name for name in SCENARIOS if name.endswith("-postgresql")]
OTHERS = [name for name in SCENARIOS if name not in ON_POSTGRESQL]


@pytest.mark.parametrize("name", OTHERS)
@pytest.mark.tenure_simulation(seeds=scaled(1, 3, soak=6), check_replay=False)
async def test_guarantees_hold_under_random_faults(simulation, name):
    await SCENARIOS[name](simulation)


@pytest.mark.parametrize("name", sample(ON_POSTGRESQL, 1))
@pytest.mark.tenure_simulation(seeds=scaled(1, 2), check_replay=False)
async def test_guarantees_hold_with_postgresql_as_the_only_store(simulation, name):
    await SCENARIOS[name](simulation)


@pytest.mark.system
def test_a_seed_replays_in_another_process_with_another_hash_seed():
    names = scaled(["claim", "metadata"], OTHERS)
    command = [sys.executable, "-m", __package__, "--first=3", "--seeds=1", "--digests", *names]
    there = subprocess.check_output(command, cwd=ROOT, env={**os.environ, "PYTHONHASHSEED": "77"}, text=True)
    assert there.split() == [run_simulation(SCENARIOS[name], seeds=[3], check_replay=False)[0].digest for name in names]


def skip_the_fence(patch):
    patch(HeldClaim, "compare", lambda self: Compare.absent("unrelated"))


def reply_before_fsync(patch):
    write = _log.write_chunks
    patch(_log, "write_chunks", lambda chunks, sync: write(chunks, False))


def skip_the_directory_fsync(patch):
    def persist_unsynced(layer, *args, **kwargs):
        return persist(Mock(wraps=layer, sync_directory=Mock()), *args, **kwargs)

    patch("lifecycle._metadata._store.persist", persist_unsynced)


def assume_an_unanswered_put_succeeded(patch):
    async def settle(self, batch):
        self._in_flight = None
        self._done(batch)

    patch(CommitTracker, "_settle", settle)


def notify_watchers_twice(patch):
    post = MessageQueue.post

    def post_twice(self, message, about=None):
        for _ in range(2 if isinstance(message, Terminated) and message.reason.kind == "lost" else 1):
            post(self, message, about)

    patch(MessageQueue, "post", post_twice)


def split_the_brain(patch, seconds=6):
    """Hide the hosts from each other for a while. Faults alone make a stale owner too rare to test the fence."""
    renew, views = MemoryEntityClient._renew, {}

    def renew_alone(self, database, renewal):
        if self._clock() > seconds:
            return renew(self, database, renewal)
        database.execute("DELETE FROM tenure_entity_hosts")
        epochs = dict(database.execute("SELECT name, epoch FROM tenure_entity_partitions"))
        moves = {name: (epochs.get(name, 0), renewal.host) for name in renewal.moves}
        owners = renew(self, database, replace(renewal, moves=moves))
        view = views.setdefault((database, renewal.host), {})
        view.update({name: owners.partitions[name] for name in moves})
        return replace(owners, partitions={**view})

    patch(MemoryEntityClient, "_renew", renew_alone)


@pytest.mark.system
def test_the_fence_keeps_entities_safe_in_a_split_brain(monkeypatch):
    split_the_brain(monkeypatch.setattr)
    run_simulation(SCENARIOS["bank"], seeds=scaled(1, 3, soak=10), check_replay=False)


def commit_without_the_fence(patch):
    split_the_brain(patch)
    commit = MemoryEntityClient._commit
    patch(MemoryEntityClient, "_commit", lambda self, database, epochs, batch: commit(self, database, {}, batch))


def read_without_the_fence(patch):
    split_the_brain(patch, 15)
    commit = MemoryEntityClient._commit
    patch(
        MemoryEntityClient,
        "_commit",
        lambda self, database, epochs, batch: commit(self, database, {} if is_empty(batch) else epochs, batch),
    )


def reply_before_commit(patch):
    split_the_brain(patch)
    submit = GroupCommitter.submit

    def reply_and_submit(self, turn):
        if turn.call is not None and hasattr(turn.call.source, "_deliver"):
            turn.call.source._deliver(turn.call, turn.result)
            turn.call.is_abandoned = True
        submit(self, turn)

    patch(GroupCommitter, "submit", reply_and_submit)


def skip_deduplication(patch):
    load = _queries.load
    patch(_queries, "load", lambda database, entities, requests, clock: load(database, entities, [], clock))


def skip_the_rollback(patch):
    restore, instances = Activation._restore, {}

    def reuse_instance(self):
        instances[self] = instances.get(self) or restore(self)
        return instances[self]

    patch(Activation, "_restore", reuse_instance)


@pytest.mark.parametrize(
    ("plant", "scenario", "problem"),
    sample(
        [
            (skip_the_fence, "claim", "a stale holder wrote"),
            (reply_before_fsync, "tube", "LogDamaged|a deleted job returned|<= delivered"),
            (skip_the_directory_fsync, "metadata", "a durable write was lost"),
            (assume_an_unanswered_put_succeeded, "channel", r"<= set\(delivered\)"),
            (notify_watchers_twice, "cluster", "a watch fired twice"),
        ],
        2,
    ),
)
def test_a_planted_bug_is_caught(plant, scenario, problem, monkeypatch):
    plant(monkeypatch.setattr)
    with pytest.raises(SimulationFailed, match=problem):
        run_simulation(SCENARIOS[scenario], seeds=40, faults=range(1000))  # Listing the faults skips reduction.


@pytest.mark.parametrize(
    ("plant", "problem"),
    sample(
        [
            (skip_deduplication, "requests were applied twice"),
            (commit_without_the_fence, "was lost|were lost|applied twice|a read was stale"),
            (read_without_the_fence, "a read was stale"),
            (reply_before_commit, "acknowledged state was lost|a read was stale"),
            (skip_the_rollback, "a rejected request was applied|applied twice|credits were lost"),
        ],
        1,
    ),
)
def test_a_planted_entity_bug_is_caught(plant, problem, monkeypatch):
    plant(monkeypatch.setattr)
    with pytest.raises(SimulationFailed, match=problem):
        first = 11 if plant is read_without_the_fence else 0  # Few seeds have a stale read.
        run_simulation(SCENARIOS["bank"], seeds=range(first, 100), faults=range(1000))
