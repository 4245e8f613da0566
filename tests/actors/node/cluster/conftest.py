"""An etcd for the tests that need a real store."""

from __future__ import annotations

from tests.leases.conftest import etcd_debian

__all__ = ["etcd_debian"]
