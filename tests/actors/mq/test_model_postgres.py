"""The channel model holds on a real PostgreSQL server.

For more seeds: `python -m tests.actors.mq.model --postgres --seed N [--count N] [--trace]`.
"""

import pytest

from tests._postgres import PostgresServer

from .model._postgres import PostgresSimulation
from .model._simulation import Scenario


@pytest.mark.slow
def test_channel_on_postgres_matches_model():
    with PostgresServer() as server:
        simulation = PostgresSimulation(Scenario.from_seed(1), server).run()
    assert simulation.violations == {}
    assert simulation.counts["messages: accepted"] > 0
    assert simulation.counts["operations: outage"] > 0
    assert simulation.counts["acks: flushed"] > 0
