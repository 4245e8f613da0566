"""Random operations of several workers, producers and operators have the same results in each store as in a model.

`make soak` sets TENURE_TEST_JOB_SEEDS to run more seeds.
"""

import os

import pytest

from tests._scale import scaled

from ._model import Run

SEEDS = int(os.environ.get("TENURE_TEST_JOB_SEEDS") or scaled(1, 3))


@pytest.mark.parametrize("seed", range(SEEDS))
async def test_a_store_behaves_like_the_model(table, seed):
    await Run(table, seed).run(scaled(150, 400))
