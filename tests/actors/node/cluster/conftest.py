"""An in-process cluster, and an etcd for the tests that need a real store."""

from pathlib import Path

import pytest

from tests.actors.node.cluster._virtual import ClusterEnvironment
from tests.leases.conftest import etcd_default

__all__ = ["etcd_default"]


@pytest.fixture
def place(tmp_path: Path) -> ClusterEnvironment:
    return ClusterEnvironment(tmp_path)
