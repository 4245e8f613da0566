"""An in-process cluster, and an etcd for the tests that need a real store."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.actors.node.cluster._virtual import ClusterEnvironment
from tests.leases.conftest import etcd_default

if TYPE_CHECKING:
    from pathlib import Path

__all__ = ["etcd_default"]


@pytest.fixture
def place(tmp_path: Path) -> ClusterEnvironment:
    return ClusterEnvironment(tmp_path)
