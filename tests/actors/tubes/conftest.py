"""Fixtures for the tests that compare with beanstalkd."""

import pytest

from ._oracle import require_beanstalkd


@pytest.fixture(scope="module")
def beanstalkd_program() -> None:
    """Locate beanstalkd once for all Hypothesis examples."""
    require_beanstalkd()
