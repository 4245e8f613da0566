"""A program has the same outcome whether its actor runs here, in a child process or on another node.

`make soak` runs 500 programs in all three places. To run only those: `TENURE_TEST_SOAK=1 pytest` with this file.
"""

import pytest

from tests._scale import scaled

from ._programs import Execution, Host, random_program

pytestmark = pytest.mark.actor_system(unread_failures=True)  # The tests compare the logged crashes.


@pytest.fixture(scope="module")
def host():
    with Host() as host:
        yield host


def compare(seed, place, tmp_path):
    program, journal = random_program(seed), tmp_path / "journal"
    assert Execution(program, place, journal).run() == Execution(program, "here", journal).run(), program


def seeds(count):
    """Put each seed in a group of its own, because `make test` keeps only one parameter set of a group."""
    return [pytest.param(seed, marks=pytest.mark.parameter_group(seed)) for seed in range(count)]


@pytest.mark.parametrize("seed", seeds(scaled(10, 100, soak=500)))
def test_an_actor_on_a_node_behaves_like_a_local_one(seed, host, tmp_path):
    compare(seed, host, tmp_path)


@pytest.mark.parametrize("seed", seeds(scaled(2, 25, soak=500)))
def test_an_actor_in_a_child_process_behaves_like_a_local_one(seed, tmp_path):
    compare(seed, "process", tmp_path)
