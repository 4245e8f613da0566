"""The stored state of a transfer of jobs between a queue and its channel, which `actors.app` carries out."""

from typing import Final

import msgspec

from leases import NewerFormat, RecordDamaged
from lifecycle._util._struct import Struct
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._jobs.table._values import HeldJob
lazy from leases import CoordinationStore

FORMAT: Final = 1


class Marker(Struct, frozen=True, kw_only=True):
    """The token of a queue's last committed page, as JSON. It exists once the table has the channel's settings."""

    format: int = FORMAT
    token: int = 0


def marker_key(app: str, queue: str) -> str:
    """Return the key of a queue's `Marker`."""
    return f"apps/{app}/transfers/{queue}"


def sources(queue: str) -> tuple[str, str]:
    """Return the `source` of a queue's held rows on their way into the table, and on their way back."""
    return f"import {queue}", f"export {queue}"


async def committed_token(store: CoordinationStore, app: str, queue: str) -> int:
    """Return the token in a queue's `Marker`, or 0. Raises store errors."""
    if (item := await store.get(marker_key(app, queue))) is None:
        return 0
    try:
        marker = msgspec.json.decode(item.value, type=Marker)
    except msgspec.MsgspecError as error:
        raise RecordDamaged(store.uid, item.key, "it is not a valid record of a transfer of jobs") from error
    if marker.format != FORMAT:
        raise NewerFormat(store.uid, item.key, marker.format, FORMAT)
    return marker.token


async def imported_rows(store: CoordinationStore, table: JobStore, app: str, queue: str) -> list[HeldJob]:
    """Return the held rows whose messages have left the channel. Anyone may release these."""
    token = await committed_token(store, app, queue)
    return [held for held in await table.held(sources(queue)[0]) if held.token == token] if token else []


async def finish_import(store: CoordinationStore, table: JobStore, app: str, queue: str) -> None:
    """Release the jobs that have left the channel and are still held, which a call for all jobs would miss."""
    if rows := await imported_rows(store, table, app, queue):
        await table.release_held([held.job.id for held in rows], rows[0].token)


async def unexported_rows(store: CoordinationStore, table: JobStore, app: str, queue: str) -> list[HeldJob]:
    """Return the held rows whose messages have not reached the channel. A running transfer may still write them."""
    rows = await table.held(sources(queue)[1])
    token = await committed_token(store, app, queue) if rows else 0
    return [held for held in rows if held.token != token]
