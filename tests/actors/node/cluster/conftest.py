"""An etcd for the tests that need a real store."""

from __future__ import annotations

from tests.leases.conftest import etcd_default

__all__ = ["etcd_default"]
