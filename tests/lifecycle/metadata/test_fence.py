"""After a write with an unknown outcome, only `clear_fence` makes a resource usable again."""

import pytest

from lifecycle import LoadedMetadata, MetadataCommitUnknown, MetadataFenced
from tests.lifecycle._metadata import Store, accepted, commit_unknown, running, target, write, writer


async def test_load_does_not_confirm_a_fenced_generation():
    store = Store()
    store.failures["a", 1] = commit_unknown
    one = writer(store)
    async with running(one):
        with pytest.raises(MetadataCommitUnknown):
            await accepted(one.submit(write("a", 1))).durable()
        store.files[target("a")] = LoadedMetadata(1, b"written by someone else")
        await one.load("a", target("a"))
        assert one.confirmed("a") is None


async def test_fenced_generation_cannot_join_a_queued_write():
    store = Store()
    store.hold("a", "b")
    store.failures["a", 1] = commit_unknown
    one = writer(store)
    async with running(one):
        accepted(one.submit(write("a", 1)))
        await store.until_begun("a", 1)
        accepted(one.submit(write("a", 2)))
        accepted(one.submit(write("b", 1)))
        store.let_go("a")
        await store.until_begun("b", 1)
        try:
            with pytest.raises(MetadataFenced):
                one.submit(write("a", 1))
        finally:
            store.let_go("b")
