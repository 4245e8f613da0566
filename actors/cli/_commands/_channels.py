"""`tenure channels`."""

from __future__ import annotations

import json
import logging
from collections.abc import Sequence
from math import inf
from typing import TYPE_CHECKING, Annotated

from cyclopts import Parameter

from actors.cli._app import AsJson
from actors.cli._help import fail

if TYPE_CHECKING:
    from actors.mq import ChannelSnapshot

EMBEDDED = "an embedded store is only in the process that made it: look from there, by `await kv.channels()`"


def channels(
    url: str,
    channel: str | None = None,
    /,
    *,
    payload: Annotated[str | None, Parameter(metavar="URL")] = None,
    cluster: Annotated[str, Parameter(metavar="NAME")] = "default",
    as_json: AsJson = False,
    retention: Annotated[float | None, Parameter(metavar="SECONDS")] = None,
    redrive: bool = False,
    purge: bool = False,
    purge_dead_letters: bool = False,
    delete: bool = False,
) -> int:
    """Show the channels in a store, or change one.

    Lists members, waiting messages and their age. It changes nothing unless you name a CHANNEL and one of --retention,
    --redrive, --purge, --purge-dead-letters and --delete.

    Exit status: 0 success; 1 store error, unreadable records (listed last), or dead letters left after --redrive;
    2 invalid arguments or no such channel; 130 interrupted.

    Args:
        url: The coordination store, such as etcd://host:2379,host2:2379/prefix.
        channel: The name or id of one channel, to show in detail or to change.
        payload: The payload store. Adds its usage to the output; required to change a channel that uses one.
        cluster: The cluster name.
        as_json: Print a JSON list of channels with all details.
        retention: Raise the channel's retention to this many seconds, or inf.
        redrive: Move the dead letters back into the channel.
        purge: Delete all unacknowledged messages.
        purge_dead_letters: Delete all dead letters.
        delete: Delete the channel and everything in it.
    """
    flags = {
        "retention": retention is not None,
        "redrive": redrive,
        "purge": purge,
        "purge-dead-letters": purge_dead_letters,
        "delete": delete,
    }
    actions = [action for action, is_given in flags.items() if is_given]
    if len(actions) + as_json > 1:
        return fail("channels", f"--{actions[0]} cannot be combined with --{[*actions, 'json'][1]}", 2)
    if actions and channel is None:
        return fail("channels", f"--{actions[0]} needs the name or id of a channel", 2)
    if url == "embedded:":
        return fail("channels", EMBEDDED, 2)

    # Only now: this loads Trio and the actors.
    import trio

    from actors.mq import ChannelError, ChannelNotFound, SettingRefused
    from leases import LeaseContractViolation, LeasesError

    from ._channels_text import one_channel, table

    # What went wrong is said once, below.
    logging.getLogger("tenure").setLevel(logging.CRITICAL)
    try:
        found = trio.run(_look, url, channel, payload, cluster)
        if actions:
            logging.getLogger("tenure.mq").setLevel(logging.WARNING)
            return trio.run(_change, url, found[0].id, payload, cluster, actions[0], retention)
    except (ChannelNotFound, SettingRefused, LeaseContractViolation) as error:
        return fail("channels", str(error), 2)
    except (ChannelError, LeasesError) as error:
        return fail("channels", str(error), 1)
    if as_json:
        print(_to_json(found))
    elif channel is None:
        print(table(found))
    else:
        print("\n\n".join(map(one_channel, found)))
    return 1 if any(one.damaged for one in found) else 0


async def _look(url: str, name: str | None, payload: str | None, cluster: str) -> Sequence[ChannelSnapshot]:
    """All channels, or the one that is named: by its name, or else by its id."""
    from actors.mq import ChannelNotFound, channels

    if name is None:
        return await channels(url, payload=payload, cluster=cluster)
    try:
        return await channels(url, name, payload=payload, cluster=cluster)
    except ChannelNotFound:
        if not (name.isascii() and name.isdigit()):
            raise
    return await channels(url, int(name), payload=payload, cluster=cluster)


async def _change(
    url: str, channel: int, payload: str | None, cluster: str, action: str, retention: float | None
) -> int:
    """Apply one action to a channel, print the result and return the exit status."""
    from actors.mq import open_kv_client

    async with open_kv_client(url, payload=payload, cluster=cluster) as kv:
        if action == "delete":
            await kv.delete(channel)
            print(f"Deleted channel {channel}.")
        elif action == "retention":
            async with kv.producer(channel, retention=retention):
                print(f"Channel {channel} now has a retention of at least {retention:.0f} s.")
        elif action == "redrive":
            letters, moved = (await kv.channel(channel)).dead_letters.messages, await kv.redrive(channel)
            print(f"Dead letters moved back into channel {channel}: {moved}.")
            if moved < letters:
                return fail(
                    "channels", f"{letters - moved} were not moved: the channel is full, or they are corrupt", 1
                )
        else:
            count = await kv.purge(channel, dead_letters=action != "purge")
            print(f"{'Messages' if action == 'purge' else 'Dead letters'} deleted from channel {channel}: {count}.")
    return 0


def _to_json(channels: Sequence[ChannelSnapshot]) -> str:
    import attrs

    def finite(_owner: object, _field: object, value: object) -> object:
        return "inf" if value == inf else value  # JSON has no infinity

    return json.dumps([attrs.asdict(channel, value_serializer=finite) for channel in channels], indent=2)
