"""What can go wrong with channels: one class per mistake, each with the facts as fields. `ChannelError` is the root."""

from __future__ import annotations

from typing import Literal

import attrs

from .._errors import ActorError


class ChannelError(ActorError):
    """The root of every error that channels raise."""


@attrs.define(eq=False)
class PayloadRefused(ChannelError, ValueError):
    """A payload cannot be sent, or its headers cannot, as `place` says. `part` is the key of what is wrong, as it was
    given, so it may be no text; None if it is the whole."""

    part: object
    problem: str
    place: Literal["payload", "headers"] = "payload"

    def __str__(self) -> str:
        where = f"the {self.place}" if self.part is None else f"{self.part!r} in the {self.place}"
        return f"{where} cannot be sent: {self.problem}"


@attrs.define(eq=False)
class PayloadDamaged(ChannelError):
    """What a payload store gave is no payload of ours, or not all of it. `format` is the number of a form that is newer
    than this program, else None: then the payload is good, and an updated program can read it."""

    problem: str
    format: int | None = None

    def __str__(self) -> str:
        return f"a stored payload cannot be read: {self.problem}"


# ---------------------------------------------------------------- the caller's mistakes


@attrs.define(eq=False)
class SettingRefused(ChannelError, ValueError):
    """A setting is not one of ours, or has a value that cannot be. `setting` names it."""

    setting: str
    value: object
    problem: str

    def __str__(self) -> str:
        return f"{self.setting}={self.value!r} is refused: {self.problem}"


@attrs.define(eq=False)
class ChannelDiffers(ChannelError):
    """The channel is there, and is not as it was asked for. Nothing was changed. `asked` and `found` are the values of
    `setting`."""

    channel: str
    setting: str
    asked: object
    found: object

    def __str__(self) -> str:
        return (
            f"channel {self.channel} has {self.setting}={self.found!r}, and {self.asked!r} was asked for: ask for "
            "what it has, or leave the setting out"
        )


@attrs.define(eq=False)
class PayloadTooLarge(ChannelError):
    """A message has more bytes than the channel, or the payload store, ever takes at once."""

    channel: str
    size: int
    limit: int

    def __str__(self) -> str:
        return (
            f"a message of {self.size} bytes is too large for channel {self.channel}, whose limit is {self.limit}: "
            "send it in parts, or make a channel with more room, on a payload store that takes it"
        )


# ---------------------------------------------------------------- the channel


@attrs.define(eq=False)
class ChannelNotFound(ChannelError):
    """There is no channel of this id."""

    channel: str

    def __str__(self) -> str:
        return (
            f"there is no channel {self.channel}: it never was, or nobody has used it for longer than its TTL; a "
            "channel that is named by text is made when it is not there"
        )


@attrs.define(eq=False)
class ChannelBroken(ChannelError):
    """What belongs to a channel is there in part. It is left as it is, since others use it."""

    channel: str
    problem: str

    def __str__(self) -> str:
        return f"Cannot use channel {self.channel}: {self.problem}; correct the cause, or delete the channel"


@attrs.define(eq=False)
class ConsumerPresent(ChannelError):
    """A channel for one consumer has one. `instance` says where."""

    channel: str
    instance: str

    def __str__(self) -> str:
        return (
            f"channel {self.channel} is for one consumer, and {self.instance} has it: close that one, wait for the end "
            "of its lease, or use a channel of kind 'mpmc'"
        )


# ---------------------------------------------------------------- producers and consumers


@attrs.define(eq=False)
class ChannelClosed(ChannelError):
    """A producer or a consumer is closed. `reason` says whether its user did it, or why it closed itself."""

    channel: str
    role: str
    reason: str

    def __str__(self) -> str:
        return f"this {self.role} of channel {self.channel} is closed: {self.reason}; open another one"


@attrs.define(eq=False)
class DeliveryOver(ChannelError):
    """A message is no longer in the hands of who wants to settle it: it was settled, took too long, or its consumer has
    lost the sub-channel. If it was not settled, it is delivered again."""

    message: str

    def __str__(self) -> str:
        return (
            f"message {self.message} is not in hand any more: it was settled already, or comes again, since it was "
            "kept for too long or the consumer lost it; settle each message once, and extend() what takes long"
        )


@attrs.define(eq=False)
class PutInterrupted(ChannelError):
    """The cause of a `trio.Cancelled` that leaves a put: what has become of the message."""

    outcome: str

    def __str__(self) -> str:
        return {
            "not put": "the message was not put: put it again",
            "unknown": "the message may have been put: it was on its way",
        }[self.outcome]


# ---------------------------------------------------------------- the client


@attrs.define(eq=False)
class ClientClosed(ChannelError):
    """A client is closed, or closing, and makes nothing new."""

    client: str

    def __str__(self) -> str:
        return f"client {self.client} is closed: open another one"


@attrs.define(eq=False)
class CloseFailed(ChannelError):
    """Some producers or consumers could not be closed, so their client was not. `failures` say why. The others are
    closed; close the client again to try those that are left."""

    client: str
    failures: tuple[Exception, ...]

    def __str__(self) -> str:
        first = self.failures[0]
        return (
            f"client {self.client} could not close {len(self.failures)} of its producers and consumers, the first "
            f"since {type(first).__name__}: {first}; close it again to try them once more"
        )


@attrs.define(eq=False)
class NoMessage(ChannelError):
    """There is no message at hand."""

    channel: str

    def __str__(self) -> str:
        return f"no message is at hand in channel {self.channel}: `await get()` waits for one"
