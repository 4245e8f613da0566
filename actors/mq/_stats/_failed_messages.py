"""List a channel's dead letters, without writing or holding a lease."""

from __future__ import annotations

from typing import Any, Final

import attrs

from actors._model.core._current import current_cell
from actors.mq._channel._keys import DEAD, ChannelKeys
from actors.mq._channel._limits import oldest_keys
from actors.mq._channel._records import Batch, DeadLetterInfo, Meta, read, size_of
from actors.mq._errors import ChannelNotFound, PayloadDamaged
from actors.mq._payload._codec import SECRET_HEADER, Content, Scalar, Unpacked, unpack
from actors.mq._payload._typed import SerializedObject, decode_as
from leases import LeaseNotFound, NewerFormat, RecordDamaged
from lifecycle._util._contents import class_only
from lifecycle._util._error_observers import report_job_read
lazy from actors._jobs.table._values import StoredJob
lazy from actors.mq._channel._client_context import ClientContext
lazy from leases import KeyValue
lazy from transport.wire._values import MASK, shown_value

MAX_PAGE_BYTES: Final = 16 * 1024 * 1024
"""A page ends with the dead letter that brings its content to this size."""


@attrs.frozen
class FailedMessage:
    """A copy of a dead letter, from `ChannelClient.dead_letters`. Pass its `id` to `redrive` or `purge`.

    The fields are those of `Message`. If its content cannot be read, `problem` says why, `payload` is None and
    `headers` is empty. If its record is corrupt, `put_at` and `fate` are None too.
    """

    id: str
    payload: Content = attrs.field(repr=class_only)
    headers: dict[str, Scalar] = attrs.field(repr=class_only)
    put_at: float | None
    fate: DeadLetterInfo | None
    problem: str
    position_: tuple[int, str] | StoredJob = attrs.field(repr=False)  # its key's first revision and its key, or its row

    def decode[T](self, cls: type[T], /, *others: type[T]) -> T:
        """Return the payload as an instance of `cls` or of one of `others`; see `Message.decode`.

        Raises `PayloadDamaged`, also if there is a `problem`, and `TypeError` for an unsupported class.
        """
        if self.problem:
            raise PayloadDamaged(self.problem)
        return decode_as(self.payload, (cls, *others))

    def describe_(self) -> tuple[str | None, object, bytes]:
        """Return a typed message's class name, its fields and its first `bytes` field, without needing the class.

        For other messages the name is None and the payload comes second. Secrets are masked.
        """
        payload: Any = self.payload
        if SECRET_HEADER in self.headers and payload.__class__ is dict:
            secrets = str(self.headers[SECRET_HEADER]).split(",")
            payload = {key: MASK if key in secrets else value for key, value in payload.items()}
        if not isinstance(payload, SerializedObject):
            return None, payload, b""
        try:
            return payload.name, shown_value(payload.fields), payload.body
        except ValueError:
            return payload.name, payload.fields, payload.body


async def list_dead_letters(
    context: ClientContext, channel: int, limit: int, after: FailedMessage | None
) -> tuple[FailedMessage, ...]:
    """Return one page of dead letters; see `ChannelClient.dead_letters`."""
    control, keys = context.control, ChannelKeys.of(context.cluster, channel)
    item = await control.get(keys.meta)
    if item is None:
        raise ChannelNotFound(str(channel))
    meta, start = read(Meta, control.uid, item), (0, "") if after is None else after.position_
    if not isinstance(start, tuple):  # The failed jobs of a queue follow its channel's dead letters.
        return ()
    found, size = list[FailedMessage](), 0
    # An empty page means the end, so continue if all of the chosen letters were removed meanwhile.
    while not found and (positions := await oldest_keys(control, keys.log(DEAD), start, limit)):
        start = positions[-1]
        for _, key in positions:
            if size < MAX_PAGE_BYTES and (letter := await control.get(key)) is not None:
                batch = _batch(control.uid, letter)
                found.append(await _copy(context, keys, meta, letter, batch))
                size += size_of(batch.bodies[0]) if isinstance(batch, Batch) else 0
    for each in found:
        report_job_read(each.id, current_cell())
    return tuple(found)


def dead_letter_id(store: str, keys: ChannelKeys, letter: KeyValue) -> str:
    """Return a dead letter's id. If it records none, this is the id under which a consumer of dead letters gets it."""
    batch = _batch(store, letter)
    if isinstance(batch, Batch) and batch.dead_letter is not None and batch.dead_letter.id:
        return batch.dead_letter.id
    writer, _, number = letter.key.removeprefix(keys.logs).rpartition("/")
    try:
        return f"{writer}/{int(number, 16)}"
    except ValueError:
        return f"{writer}/{number}"


def _batch(store: str, letter: KeyValue) -> Batch | str:
    """Decode a dead letter's record, or return the reason that it is unreadable."""
    try:
        return read(Batch, store, letter)
    except (RecordDamaged, NewerFormat) as error:
        return str(error)


async def _copy(
    context: ClientContext, keys: ChannelKeys, meta: Meta, letter: KeyValue, batch: Batch | str
) -> FailedMessage:
    id_, position = dead_letter_id(context.control.uid, keys, letter), (letter.create_revision, letter.key)
    if isinstance(batch, str):
        return FailedMessage(id_, None, {}, None, None, batch, position)
    try:
        content = await _content(context, meta, batch)
    except PayloadDamaged as error:
        return FailedMessage(id_, None, {}, batch.at, batch.dead_letter, error.problem, position)
    return FailedMessage(id_, content.payload, content.headers, batch.at, batch.dead_letter, "", position)


async def _content(context: ClientContext, meta: Meta, batch: Batch) -> Unpacked:
    """Fetch and deserialize a dead letter's content. Raises `PayloadDamaged` and store errors."""
    body = batch.bodies[0]
    if isinstance(body, bytes):
        return unpack(body)
    try:
        parts = (await context.payloads.get(meta.payload_lease, [body.name])).get(body.name)
    except LeaseNotFound:
        parts = None
    if parts:
        return unpack(parts[0], parts[1:])
    if meta.knows_address(context.payloads.uid):
        raise PayloadDamaged("its payload is gone")
    address = (meta.migration or meta).payload_store
    raise PayloadDamaged(f"its payload was stored in {address} and is not in {context.payloads.uid}")
