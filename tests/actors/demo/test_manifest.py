"""The demo acknowledges a result only after the manifest has stored it."""

from types import SimpleNamespace

import pytest

from actors.demo._full._manifest import Manifest
from lifecycle import LifecycleError
from tests.lifecycle._metadata import Store, disk_full, running, target, writer


async def test_result_that_cannot_be_written_is_not_recorded():
    store = Store()
    store.failures["manifest", 1] = disk_full
    manifest = Manifest(writer(store), target("manifest"))
    async with running(manifest.writer):
        with pytest.raises(LifecycleError):
            await manifest.record(SimpleNamespace(payload=b'["file", "digest"]'))
    assert manifest.saved == {}
