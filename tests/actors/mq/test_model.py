"""An accepted message is never lost, and the backlog drains once faults stop.

For more seeds, or to replay one: `python -m tests.actors.mq.model --seed N [--count N] [--trace]`.
"""

import attrs
import pytest

from actors.mq import Message, Producer
from tests._scale import scaled

from .model._faults import RemotePayloads
from .model._simulation import Scenario, Simulation


@pytest.mark.parametrize("seed", [0, pytest.param(3, marks=pytest.mark.slow), 7, *scaled([], [1, 4, 5, 6, 8])])
def test_channel_matches_model(seed):
    simulation = Simulation(Scenario.from_seed(seed)).run()
    assert simulation.violations == {}
    assert simulation.counts["messages: accepted"] > 0
    assert simulation.counts["acks: flushed"] > 0


async def forget_first_ack(message, ack=Message.ack):
    await (message.nack(8) if message.deliveries == 1 else ack(message))


async def do_nothing(*args, **kwargs):
    return 0


@pytest.mark.parametrize(
    ("owner", "method", "defect", "violation"),
    [
        (Producer, "put", do_nothing, "accepted message lost"),
        (Message, "ack", forget_first_ack, "redelivered after a flushed ack"),
        (Message, "id", property(lambda message: f"{message.payload}/{message.deliveries}"), "message id changed"),
        (RemotePayloads, "delete", do_nothing, "payloads leaked"),
    ],
)
def test_model_detects_planted_defect(monkeypatch, owner, method, defect, violation):
    scenario = attrs.evolve(Scenario.from_seed(19), steps=10, operations={"put": 1})
    simulation = Simulation(attrs.evolve(scenario, settings=scenario.settings | {"capacity": 20}))
    monkeypatch.setattr(owner, method, defect)
    assert violation in simulation.run().violations
