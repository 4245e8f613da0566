"""`tenure channels --copy-to`."""

import json
import sys
from collections.abc import Iterator

import attrs
import trio

from actors.cli._format import columns, printable, size
from actors.mq._copy._run import Copied, copy_channels, open_stores
from actors.mq._job_queues._conversion import QUEUE_ID_BASE
lazy from actors.mq._copy._target import ChannelCopy


@attrs.define
class _Row:
    """One channel of the result. The fields are the keys of the JSON output."""

    cluster: str
    id: int
    source_id: int
    name: str | None
    messages: int = 0
    size: int = 0
    dead_letters: int = 0
    already_copied: bool = True


def copy(
    source: tuple[str, str | None],
    target: tuple[str, str | None],
    cluster: str | None,
    channel: int | None,
    as_json: bool,
) -> int:
    """Copy channels, print the result and return the exit status. Each store is a URL and a payload store's URL."""

    async def run() -> Copied:
        async with open_stores(*source) as stores:
            return await copy_channels(stores, open_stores(*target), cluster, channel, _warn)

    # Ctrl-C must not end one of the stores' background tasks, which the cleanup needs.
    copied = trio.run(run, restrict_keyboard_interrupt_to_checkpoints=True)
    rows = _rows(copied)
    if as_json:
        keys = {"counters": copied.counters, "schedules": copied.schedules}
        print(json.dumps({"channels": [*map(attrs.asdict, rows)], **keys}, indent=2))
    else:
        head = ["CLUSTER", "ID", "CHANNEL", "MESSAGES", "BYTES", "DEAD", "RESULT"]
        print("\n".join(columns([head, *map(_cells, rows)], left=(0, 2, 6))) if rows else "No channels found.")
        print(f"Id counters carried over: {len(copied.counters)}.")
        if copied.schedules:
            print(f"Cron records carried over: {len(copied.schedules)}.")
    for one in copied.channels:
        for warning in _warnings(one):
            _warn(f"Warning: {one.source.label} {warning}.")
    return 0


def _rows(copied: Copied) -> list[_Row]:
    """Return a row for each channel. A job queue shares that of its real channel."""
    rows = list[_Row]()
    for one in copied.channels:
        seen = one.source.snapshot
        counts = seen.messages, seen.size, seen.dead_letters.messages
        rows.append(_Row(one.source.cluster, one.id, seen.id, one.meta.name, *counts, one.existed))
    by_name = {(row.cluster, row.name): row for row in rows}
    for queue in copied.queues:
        source = queue.source
        if (row := by_name.get(queue.name)) is None:
            rows.append(row := _Row(source.app, queue.id, QUEUE_ID_BASE + source.record.id, source.record.name))
        row.messages += source.unfinished
        row.size += source.record.size
        row.dead_letters += source.failed
        row.already_copied &= queue.existed
    return sorted(rows, key=lambda row: (row.cluster, row.source_id))


def _cells(row: _Row) -> list[str]:
    return [
        printable(row.cluster),
        str(row.id),
        printable(row.name),
        f"{row.messages:,}",
        size(row.size),
        f"{row.dead_letters:,}",
        "already copied" if row.already_copied else "copied and verified",
    ]


def _warnings(copy: ChannelCopy) -> Iterator[str]:
    source = copy.source
    if copy.existed:
        return
    if copy.id != source.snapshot.id:
        yield f"now has the id {copy.id}, because {source.snapshot.id} is taken in the target"
    if copy.meta.ttl != source.meta.ttl:
        yield f"now has a ttl of {copy.meta.ttl} s, the target's minimum"
    if not source.has_payloads:
        yield "had lost its payloads; the messages that were in the payload store will become dead letters"
    if source.snapshot.damaged:
        yield f"has unreadable records, such as {source.snapshot.damaged[0].key!r}, which were copied as they are"


def _warn(text: str) -> None:
    print(printable(text), file=sys.stderr)
