"""`tenure channels`."""

import argparse
import json
import logging
import sys
from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import Any, NamedTuple

lazy import attrs
lazy import trio

from actors.cli._help import STORE, STORE_HELP, fail
from actors.cli._parser import Parser, duration, integer, size, whole_seconds
from lifecycle._util._parse import backend_of
lazy from actors._existing_store import missing_store
lazy from actors.cli._format import printable
lazy from actors.mq import (
    ChannelError,
    ChannelNotFound,
    ChannelSnapshot,
    NoMessage,
    SettingRefused,
    channels,
    open_channels,
)
lazy from actors.mq._job_queues._conversion import QUEUE_ID_BASE
lazy from leases import LeaseContractViolation, LeasesError

from ._store_argument import StoreArgument, store_url
lazy from ._channels_copy import copy
lazy from ._channels_dead_letters import DEFAULT_LIMIT, print_dead_letters
lazy from ._channels_text import channel_details, table

EMBEDDED = "an embedded store is private to its process; inspect it there with `await client.channels()`"


DESCRIPTION = """\
Lists members, waiting messages and their age, or dead letters. It changes nothing unless you name a CHANNEL and one of
--set, --retention, --redrive, --purge, --purge-dead-letters and --delete.

With --json, dead letters are printed in full. A typed message appears as its class name (type), its fields (content)
and its first bytes field (body).

--copy-to copies a stopped application's channels, jobs and cron progress to another store and verifies them. It
changes no channel in the source. The copy is verified before any of it becomes visible, so if the command is
interrupted, run it again. If a process was killed instead of stopped, the command first waits up to half of that
process's TTL to make sure that it is gone."""

EPILOG = """\
Exit status: 0 success; 1 store error, unreadable records (listed last), dead letters left after --redrive, or a
refused copy; 2 invalid arguments or no such store, channel or dead letter; 130 interrupted."""

_LARGEST = 2**63 - 1
_SETTINGS: dict[str, Callable[[str], object]] = {
    "capacity": integer(1, _LARGEST),
    "capacity_bytes": lambda text: None if text.lower() == "none" else size(1, _LARGEST)(text),
    "max_deliveries": integer(1, _LARGEST),
    "max_dead_letters": integer(1, _LARGEST),
    "dead_letter_policy": str,
    "ttl": whole_seconds(1, _LARGEST),
    "retention": duration(0, inf),
}


def _setting(text: str) -> tuple[str, object]:
    name, equals, value = text.partition("=")
    name = name.replace("-", "_")
    if not equals or name not in _SETTINGS:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE with one of the names {', '.join(_SETTINGS)}")
    return name, _SETTINGS[name](value)


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("channels", DESCRIPTION, EPILOG)
    add = parser.add_argument
    add("url", metavar=STORE, help=STORE_HELP)
    add("channel", nargs="?", metavar="CHANNEL", help="Name or id of one channel, to show in detail, change or copy.")
    add(
        "--payload",
        metavar=STORE,
        help="Payload store. Adds its usage to the output; required to change or copy a channel that uses one, or "
        "to show the content of its large dead letters.",
    )
    add(
        "--cluster",
        metavar="NAME",
        help="Cluster name (default: the app's name; with a URL, default, or all for --copy-to without CHANNEL).",
    )
    add("--dead-letters", action="store_true", help="List the dead letters with their id, content and error.")
    add(
        "--limit",
        type=integer(1, _LARGEST),
        metavar="N",
        help="List only the oldest N dead letters (default: 100, or all with --json).",
    )
    add(
        "--set",
        dest="settings",
        action="append",
        type=_setting,
        metavar="NAME=VALUE",
        help=f"Change a stored setting: {', '.join(_SETTINGS)}. Repeatable. capacity_bytes=none removes that limit.",
    )
    add(
        "--retention",
        type=duration(0, inf),
        metavar="SECONDS",
        help="Raise the channel's retention to SECONDS, or inf.",
    )
    add("--redrive", action="store_true", help="Move the dead letters back into the channel.")
    add("--purge", action="store_true", help="Delete all unacknowledged messages.")
    add("--purge-dead-letters", action="store_true", help="Delete all dead letters.")
    text = "Apply --redrive or --purge-dead-letters to one dead letter. Repeatable."
    add("--id", dest="letter_ids", action="append", metavar="ID", help=text)
    add("--delete", action="store_true", help="Delete the channel and everything in it.")
    add("--copy-to", metavar=STORE, help="Copy CHANNEL, or all channels and id counters, to this coordination store.")
    add("--copy-payload-to", metavar=STORE, help="Payload store of the copy (default: the store of --copy-to).")
    add("--json", dest="as_json", action="store_true", help="Print JSON.")
    return parser


class _Options(NamedTuple):
    """The parsed arguments."""

    url: str
    channel: str | None
    payload: str | None
    cluster: str | None
    copy_to: str | None
    copy_payload_to: str | None
    as_json: bool
    dead_letters: bool
    limit: int | None
    letter_ids: list[str] | None
    settings: list[tuple[str, Any]] | None
    retention: float | None
    redrive: bool
    purge: bool
    purge_dead_letters: bool
    delete: bool

    @property
    def actions(self) -> list[str]:
        """The names of the given options that change a channel."""
        flags = {
            "set": self.settings is not None,
            "retention": self.retention is not None,
            "redrive": self.redrive,
            "purge": self.purge,
            "purge-dead-letters": self.purge_dead_letters,
            "delete": self.delete,
        }
        return [action for action, is_given in flags.items() if is_given]


def run(arguments: list[str]) -> int:
    """Run `tenure channels` and return its exit status."""
    options = _Options(**vars(parser().parse(arguments)))
    if problem := _invalid_combination(options):
        return fail("channels", problem, 2)

    store = StoreArgument(options.url)
    options = options._replace(
        url=store.url,
        cluster=store.cluster if options.cluster is None else options.cluster,
        payload=store_url(options.payload),
        copy_to=store_url(options.copy_to),
        copy_payload_to=store_url(options.copy_payload_to),
    )
    if backend_of(options.url) == "memory":
        return fail("channels", EMBEDDED, 2)
    if any(backend_of(one or "") == "memory" for one in (options.copy_to, options.copy_payload_to)):
        return fail("channels", "an embedded store ends with this command; copy to a store that lasts", 2)

    # Errors are printed below; do not log them as well.
    logging.getLogger("tenure").setLevel(logging.CRITICAL)
    try:
        return _execute(options, is_app=bool(store.app))
    except (ChannelNotFound, NoMessage, SettingRefused, LeaseContractViolation) as error:
        return fail("channels", str(error), 2)
    except (ChannelError, LeasesError) as error:
        return fail("channels", str(error), 1)


def _invalid_combination(options: _Options) -> str | None:
    """Return the error message for options that exclude each other or lack another one, or None."""
    channel_options = options.actions
    if options.dead_letters:
        channel_options = [*channel_options, "dead-letters"]
    # An action stands alone, and has no JSON output.
    exclusive = [*channel_options, "json"] if options.as_json else channel_options
    if options.actions and len(exclusive) > 1:
        return f"--{exclusive[0]} cannot be combined with --{exclusive[1]}"
    if channel_options and options.copy_to is not None:
        return f"--{channel_options[0]} cannot be combined with --copy-to"
    if options.copy_payload_to is not None and options.copy_to is None:
        return "--copy-payload-to needs --copy-to"
    if channel_options and options.channel is None:
        return f"--{channel_options[0]} needs the name or id of a channel"
    changes_dead_letters = options.redrive or options.purge_dead_letters
    if options.letter_ids is not None and not changes_dead_letters:
        return "--id needs --redrive or --purge-dead-letters"
    if options.limit is not None and not options.dead_letters:
        return "--limit needs --dead-letters"
    return None


def _execute(options: _Options, *, is_app: bool) -> int:
    """Copy, change or list channels, and return the exit status. The stores in `options` must be URLs."""
    url = options.url
    payload = options.payload
    # Opening a store that does not exist would create it.
    if problem := trio.run(missing_store, url) or trio.run(missing_store, payload):
        return fail("channels", problem, 2)

    if options.copy_to is not None and options.channel is None:  # A cluster of None means all of them here.
        return copy((url, payload), (options.copy_to, options.copy_payload_to), options.cluster, None, options.as_json)
    cluster = "default" if options.cluster is None else options.cluster
    found = trio.run(_read_channels, url, options.channel, payload, cluster)
    if options.copy_to is not None:
        return copy((url, payload), (options.copy_to, options.copy_payload_to), cluster, found[0].id, options.as_json)
    if options.dead_letters:
        return trio.run(_list_dead_letters, url, found[0].id, payload, cluster, options.limit, options.as_json)
    if options.actions:
        return _run_action(options, found[0], cluster)
    _print_channels(options, found, cluster, is_app=is_app)
    return 1 if any(one.damaged for one in found) else 0


def _run_action(options: _Options, channel: ChannelSnapshot, cluster: str) -> int:
    """Apply the action to a channel, or to each dead letter that `--id` names. Return the worst exit status."""
    logging.getLogger("tenure.mq").setLevel(logging.WARNING)
    settings = {"retention": options.retention} if options.settings is None else dict(options.settings)
    change = partial(_change, options.url, channel, options.payload, cluster, options.actions[0], settings)
    if not options.letter_ids:
        return trio.run(change, None)
    distinct_ids = dict.fromkeys(options.letter_ids)
    return max(trio.run(change, letter_id) for letter_id in distinct_ids)


def _print_channels(options: _Options, found: Sequence[ChannelSnapshot], cluster: str, *, is_app: bool) -> None:
    if options.as_json:
        print(_to_json(found))
    elif options.channel is None:
        print(table(found))
        if not found:
            advice = "" if is_app else " For an app's jobs, pass MODULE:APP, or add --cluster APP_NAME."
            print(f"Searched cluster {cluster!r}.{advice}", file=sys.stderr)
    else:
        print("\n\n".join(map(channel_details, found)))


async def _read_channels(url: str, name: str | None, payload: str | None, cluster: str) -> Sequence[ChannelSnapshot]:
    """Read all channels, or look one up by name and then by id."""
    if name is None:
        return await channels(url, payload=payload, cluster=cluster)
    try:
        return await channels(url, name, payload=payload, cluster=cluster)
    except ChannelNotFound:
        if not (name.isascii() and name.isdigit()):
            raise
    return await channels(url, int(name), payload=payload, cluster=cluster)


async def _list_dead_letters(
    url: str, channel: int, payload: str | None, cluster: str, limit: int | None, as_json: bool
) -> int:
    """Print a channel's dead letters and return the exit status."""
    async with open_channels(url, payload=payload, cluster=cluster) as client:
        await print_dead_letters(client, channel, limit or (_LARGEST if as_json else DEFAULT_LIMIT), as_json)
    return 0


async def _change(
    url: str,
    found: ChannelSnapshot,
    payload: str | None,
    cluster: str,
    action: str,
    settings: dict[str, Any],
    letter_id: str | None,
) -> int:
    """Apply one action to a channel, print the result and return the exit status."""
    channel, shown = found.id, printable(found.name or str(found.id))
    async with open_channels(url, payload=payload, cluster=cluster) as client:
        if action == "delete":
            await client.delete(channel)
            print(f"Deleted channel {shown}.")
        elif action == "set":
            await client.configure(channel, **settings)
            print(f"Channel {shown} now has {', '.join(f'{name}={value}' for name, value in settings.items())}.")
        elif action == "retention":
            if channel < QUEUE_ID_BASE:  # A job queue never expires.
                await (await client.open_producer(channel, **settings)).aclose()
            print(f"Channel {shown} now has a retention of at least {settings['retention']:.0f} s.")
        elif action == "redrive":
            letters = (await client.channel(channel)).dead_letters.messages if letter_id is None else 1
            moved = await client.redrive(channel, id=letter_id)
            print(f"Dead letters moved back into channel {shown}: {moved}.")
            if moved < letters:
                return fail(
                    "channels", f"{letters - moved} were not moved: the channel is full, or they are corrupt", 1
                )
        else:
            count = await client.purge(channel, dead_letters=action != "purge", id=letter_id)
            print(f"{'Messages' if action == 'purge' else 'Dead letters'} deleted from channel {shown}: {count}.")
    return 0


def _to_json(channels: Sequence[ChannelSnapshot]) -> str:
    def finite(_owner: object, _field: object, value: object) -> object:
        return "inf" if value == inf else value  # JSON has no infinity

    return json.dumps([attrs.asdict(channel, value_serializer=finite) for channel in channels], indent=2)
