"""What can go wrong with actors in other processes."""

from __future__ import annotations

import signal

import attrs

from actors._errors import ActorError


class NodeError(ActorError):
    """Root of the errors that only actors in other processes have."""


@attrs.define(eq=False)
class NotDelivered(NodeError):
    """A message has not left this process, and never will: sending it again is safe. `why` is for people."""

    path: str
    why: str

    def __str__(self) -> str:
        return f"Message to {self.path} was not sent ({self.why}). It is safe to retry."


@attrs.define(eq=False)
class DeliveryUnknown(NodeError):
    """A request has left this process, and no answer will come. It may have been handled, in part, or not at all."""

    path: str
    why: str

    def __str__(self) -> str:
        return f"Outcome of a request to {self.path} is unknown ({self.why}). Retry only if it is idempotent."


@attrs.define(eq=False)
class NodeLost(NodeError):
    """A node can no longer be reached; all that was known of its actors is over. `why` is for people."""

    node: str
    why: str

    def __str__(self) -> str:
        return f"Lost node {self.node!r} ({self.why}). Call find() for new refs after it reconnects."


@attrs.define(eq=False)
class NotPortable(NodeError):
    """A message was to leave the process, and cannot. The cause says more."""

    path: str
    message_type: type[object]
    problem: str

    def __str__(self) -> str:
        return f"Cannot send {self.message_type.__qualname__} to remote actor {self.path}: {self.problem}"


@attrs.define(eq=False)
class NotExported(NodeError):
    """A node lets nobody find an actor by this name. `node` is its id."""

    node: str
    name: str

    def __str__(self) -> str:
        return f"Node {self.node!r} has no export named {self.name!r}. Call export() on that node before starting it."


@attrs.define(eq=False)
class NotGranted(NodeError):
    """A node does not allow this one to do that. `what` is `stop` or `spawn`."""

    node: str
    what: str

    def __str__(self) -> str:
        return f"Node {self.node!r} denied the {self.what!r} permission. Add it to that node's NodeSettings.grants."


@attrs.define(eq=False)
class RemoteFailure(NodeError):
    """Stands for an exception in another process: the name of its class, its text, and where it came up, if known."""

    kind: str
    text: str = ""
    trace: str = ""

    def __str__(self) -> str:
        encoded = f"{self.kind}: {self.text}" if self.text else self.kind
        return f"{encoded}\n{self.trace}" if self.trace else encoded


@attrs.define(eq=False)
class NodeStopped(NodeError):
    """The node does not run: it has not been started, or has ended."""

    node: str

    def __str__(self) -> str:
        return f"Node {self.node!r} is not running. Start a NodeKeeper for it."


@attrs.define(eq=False)
class NameExported(NodeError):
    """Another living actor is exported by this name."""

    name: str
    path: str

    def __str__(self) -> str:
        return f"Export name {self.name!r} is in use by {self.path}. Choose another name or stop that actor."


@attrs.define(eq=False)
class ProcessDied(NodeError):
    """The process of an actor has ended without having been told to. `status` is its exit status, or the number of the
    signal that ended it, below 0."""

    path: str
    pid: int
    status: int | None

    def __str__(self) -> str:
        status = self.status
        how = (
            f"exited with status {status}"
            if status is None or status >= 0
            else f"was killed by {_signal_name(-status)}"
        )
        return f"Process {self.pid} of actor {self.path} {how}. Check its standard error for details."


@attrs.define(eq=False)
class ProcessOverran(NodeError):
    """The process of an actor was killed, since it was still busy with a request `seconds` after the asker had given
    up."""

    path: str
    message_type: type[object]
    seconds: float

    def __str__(self) -> str:
        return (
            f"Killed the process of actor {self.path}: it was still handling {self.message_type.__qualname__} "
            f"{self.seconds:g} s after the request was canceled. Increase `overrun` to allow more time."
        )


def _signal_name(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"
