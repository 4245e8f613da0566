import pytest

from tests.leases._certificates import Certificates


@pytest.fixture(scope="session")
def certificates() -> Certificates:
    return Certificates()
