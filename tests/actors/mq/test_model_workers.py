"""Workers keep their eight rules under a random workload, and the model notices when one is broken.

For more seeds, or to replay one: `python -m tests.actors.mq.model --workers --seed N [--count N] [--trace]`.
"""

import attrs
import pytest

from actors.mq import ChannelWorker, Message
from actors.mq._channel._members import ChannelMembers
from actors.mq._consumer._backlog import Backlog
from actors.mq._consumer._progress import UnackedMessage
from actors.mq._consumer._ready_queue import StrideScheduler
from tests._scale import sample, scaled

from .model import _worker_oracle as rules
from .model._worker_simulation import WorkerScenario, WorkerSimulation

PLAIN = WorkerScenario(
    seed=1,
    channels=1,
    processes=1,
    ttls=(30,),
    concurrencies=(2,),
    max_deliveries=(3,),
    timeouts=(None,),
    threaded=(False,),
    seconds=(0.3,),
    operations={"put": 1},
    actions={"return": 1},
    steps=3,
)


@pytest.mark.parametrize("seed", [6, *scaled([], range(7, 12), soak=range(7, 20))])
def test_workers_match_model(seed):
    simulation = WorkerSimulation(WorkerScenario.from_seed(seed)).run()
    assert simulation.violations == {}
    assert simulation.counts["runs: succeeded"] > 0


async def forget_first_ack(message, ack=Message.ack):
    await (message.nack() if message.deliveries == 1 else ack(message))


async def ack_instead(message, *args, ack=Message.ack, **kwargs):
    await ack(message)


async def forget_error(message, delay, error, nack=Message.nack):
    await nack(message, delay)


def blame_every_suspect(item, recount=UnackedMessage.recount):
    recount(item)
    item.crashes += item.number < item.progress.suspect_below


def favor_new_sources(scheduler, source, *, is_owed=False, put=StrideScheduler.put):
    put(scheduler, source, is_owed=True if source.progress.reached == 0 else is_owed)


def use_stored_limit(worker, *args, max_deliveries, init=ChannelWorker.__init__, **settings):
    init(worker, *args, **settings)


def report_always(backlog, *, is_working, report=Backlog.report_progress):
    report(backlog, is_working=True)


DEFECTS = {
    rules.RUNS_ONCE: (Message, "ack", forget_first_ack, {}),
    rules.SETTLES: (Message, "nack", ack_instead, {"actions": {"exit": 1}}),
    rules.CONTAINS_CRASHES: (
        UnackedMessage,
        "recount",
        blame_every_suspect,
        {"operations": {"put": 3, "kill": 1}, "seconds": (8,), "ttls": (10,), "steps": 8},
    ),
    rules.AVOIDS_DEAD: (
        ChannelMembers,
        "is_ready",
        lambda members, consumer: True,
        {"operations": {"put": 6, "kill": 1}, "processes": 2, "steps": 12, "seed": 5},
    ),
    rules.BOUNDED_WAIT: (
        StrideScheduler,
        "put",
        favor_new_sources,
        {"operations": {"stream": 1}, "concurrencies": (1,), "steps": 1},
    ),
    rules.OWNS_POLICY: (
        ChannelWorker,
        "__init__",
        use_stored_limit,
        {"operations": {"put": 1, "deploy": 1}, "actions": {"raise": 1}, "max_deliveries": (1, 2), "steps": 6},
    ),
    rules.TRACEABLE: (Message, "nack", forget_error, {"actions": {"raise": 1}, "max_deliveries": (1,)}),
    rules.IDLE_IS_FREE: (Backlog, "report_progress", report_always, {}),
}


@pytest.mark.parametrize("rule", sample(DEFECTS, 2), ids=lambda rule: rule.partition(":")[0])
def test_worker_model_detects_planted_defect(monkeypatch, rule):
    owner, method, defect, changes = DEFECTS[rule]
    scenario = attrs.evolve(PLAIN, **changes)
    if scaled(False, True):
        assert WorkerSimulation(scenario).run().violations == {}
    monkeypatch.setattr(owner, method, defect)
    assert rule in WorkerSimulation(scenario).run().violations
