"""Clusters on a `Leases` that something else uses too."""

from contextlib import nullcontext

import pytest
import trio

from actors import Child, one_for_one
from actors.keepalive import LeaseKeepalive, WatchFollower
from actors.node import Cluster, Node, NodeSettings
from actors.testing import open_test_system
from leases import Leases, ManagerClosed, MemberInfo, MemoryStore, open_leases


async def start(system, leases, name):
    cluster = Cluster(Node(NodeSettings("web", cluster=name)), leases)
    return cluster, await system.supervise(one_for_one(), *cluster.children(), name=name)


@pytest.mark.parametrize("first_to_stop", [0, 1])
@pytest.mark.parametrize("run_by", ["open_leases", "actors", "the clusters"])
async def test_clusters_share_leases(autojump_clock, caplog, run_by, first_to_stop):
    store = MemoryStore()
    async with open_leases(store) if run_by == "open_leases" else nullcontext(Leases(store)) as leases:
        async with open_test_system() as system:
            if run_by == "actors":
                keepers = Child(LeaseKeepalive, leases.manager), Child(WatchFollower, leases.hub)
                await system.supervise(one_for_one(), *keepers)
            started = [await start(system, leases, name) for name in ("one", "two")]
            await started.pop(first_to_stop)[1].stop()
            ((cluster, _),) = started
            (member,) = cluster.members
            await trio.sleep(20)
            assert cluster.members == (member,)
            async with leases.join(MemberInfo("guest", "nowhere"), cluster=cluster.name):
                await cluster.until(lambda members: len(members) == 2)
        assert store.state().keys == 0
        with nullcontext() if run_by == "open_leases" else pytest.raises(ManagerClosed):
            (await leases.grant(5)).release()
    assert system.report.is_healthy()
    assert not caplog.records


async def test_system_shuts_down_cleanly_after_open_leases_has_exited(autojump_clock):
    async with open_test_system() as system, open_leases("embedded:") as leases:
        await start(system, leases, "one")
    assert (system.report.is_healthy(), system.crashes) == (True, 0)
