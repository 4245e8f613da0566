"""The types of `System.enter`, `as_leader`, state files and the components, and mistakes that both checkers report."""

from tempfile import TemporaryDirectory
from typing import assert_type

from actors import Child, Inbox, System, keep_restarting
from actors.keepalive import LeaseKeepalive, as_leader
from actors.metadata_io import StateFile, open_state_file
from actors.mq import ChannelClient, open_channels
from actors.tubes import TubeServer, TubeSettings
from leases import Leases, open_store


async def worker(inbox: Inbox[str], recent: StateFile[list[str]]) -> None:
    async for order in inbox:
        recent.value.append(order)
        recent.value.append(7)  # BAD
        recent.value = {order}  # BAD
        await recent.save()


async def serve(system: System) -> None:
    recent = await system.enter(open_state_file("recent", list[str]))
    count = await system.enter(open_state_file("count", int))
    leases = Leases(await system.enter(open_store("embedded:")))
    assert_type(recent, StateFile[list[str]])
    assert_type(await system.enter(open_channels(leases.store)), ChannelClient)
    assert_type(await system.enter(TemporaryDirectory()), str)
    await system.supervise(
        keep_restarting(on={KeyError: "stop"}),
        Child(LeaseKeepalive, leases),
        Child(TubeServer, TubeSettings(directory=None), "127.0.0.1:11300"),
        as_leader(leases.claim("intake"), Child(worker, recent)),
    )
    await system.enter(leases)  # BAD
    open_state_file("recent", [])  # BAD
    keep_restarting(on={KeyError: "ignore"})  # BAD
    as_leader("intake", Child(worker, recent))  # BAD
    as_leader(leases.claim("intake"), worker)  # BAD
    Child(worker, count)  # BAD
    Child(TubeServer, TubeSettings(directory=None), 11300)  # BAD
