"""Groups of actors, and routers that load balance messages across them."""

from __future__ import annotations

from datetime import timedelta
from math import inf
from typing import TYPE_CHECKING, Any, Generic, TypeVar, final

import trio

from actors._core._ask_timeouts import check_timeout, raise_timeout
from actors._core._current import current_cell
from actors._core._links import links_of
from actors._errors import NoMembers

from ._backpressure import GroupBackpressure
from ._routes import HashBy, LeastLoaded, RandomChoice, RoundRobin

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from actors._core._message import Asked
    from actors._core._ref import Ref

    from ._routes import Key, Route

M = TypeVar("M")
R = TypeVar("R")


class Group(Generic[M]):
    """An ordered set of actors that accept messages of type `M`: `workers = Group[Job]("workers")`.

    An actor can be in several groups, and can be remote. A member leaves automatically when it is asked to stop or
    terminates, but not when it restarts.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._joined: dict[Ref[M], None] = {}
        self._members: tuple[Ref[M], ...] | None = None
        self.backpressure_: GroupBackpressure = GroupBackpressure(self)

    def __repr__(self) -> str:
        return f"<Group {self.name}, {len(self.members)} members>"

    def join(self, ref: Ref[M], /) -> None:
        """Add `ref` to the group. Does nothing if it is already a member or is stopping."""
        if ref not in self._joined and not ref.box_.cell.is_leaving:
            self._joined[ref] = None
            self._members = None
            links_of(ref.box_.cell).groups.append(self.left_)
            self.backpressure_.wake()

    def leave(self, ref: Ref[M], /) -> bool:
        """Remove `ref` from the group. Return False if it was not a member."""
        if ref not in self._joined:
            return False
        links_of(ref.box_.cell).groups.remove(self.left_)
        self.left_(ref)
        return True

    def left_(self, ref: Ref[Any]) -> None:
        self._joined.pop(ref, None)
        self._members = None
        self.backpressure_.wake()

    @property
    def members(self) -> tuple[Ref[M], ...]:
        """The members in join order. The same tuple is returned until membership changes."""
        if self._members is None:
            self._members = tuple(self._joined)
        return self._members

    def broadcast(self, msg: M, /) -> int:
        """Send `msg` to every member, skipping full mailboxes. Return the number of members that accepted it."""
        return sum([ref.tell_quietly_(msg) for ref in self.members])

    def round_robin(self) -> Router[M]:
        """Return a router that cycles through the members."""
        return Router(self, RoundRobin())

    def least_loaded(self) -> Router[M]:
        """Return a router that picks the member with the fewest queued and in-flight messages.

        Ties rotate. Restarting or disconnected members are a last resort. The load of a remote member is its last
        report, tens of milliseconds old, plus the messages sent to it since.
        """
        return Router(self, LeastLoaded(_load))

    def hash_by(self, key: Callable[[M], Key]) -> Router[M]:
        """Return a router that shards messages by `key(message)`, which must be a `str`, `bytes` or `int`.

        It uses rendezvous hashing, so when a member leaves, only its keys move. Processes that see the same members
        pick the same one.
        """
        return Router(self, HashBy(key, _identity))

    def at_random(self, rng: random.Random) -> Router[M]:
        """Return a router that picks a member uniformly at random, using `rng`."""
        return Router(self, RandomChoice(rng))


@final
class Router(Generic[M]):
    """A ref-like object that sends each message to one member of a group. Raises `NoMembers` if it is empty.

    All routers but `hash_by` skip members that are full or restarting. If every member is, `send` and `ask` wait for
    the first one that becomes available. If none is running, the message is queued for a member that is restarting.
    """

    def __init__(self, group: Group[M], route: Route[Any, Ref[M]]) -> None:
        self.group = group
        self._route = route
        self._may_skip = isinstance(route, RoundRobin | LeastLoaded | RandomChoice)

    def __repr__(self) -> str:
        return f"<Router {type(self._route).__name__} over {self.group!r}>"

    def pick(self, msg: object, /) -> Ref[M]:
        """Return the member for `msg` without sending it. This advances the rotation."""
        members = self.group.members
        if not members:
            raise NoMembers(self.group.name)
        ref = self._route.pick(msg, members)
        return ref if ref.box_.is_available and not ref.box_.closed else self._pick_alternative(ref, msg)

    def _pick_alternative(self, ref: Ref[M], msg: object) -> Ref[M]:
        """Return the best replacement for the unavailable member `ref`, or `ref` if there is none."""
        members = self.group.members
        if self._may_skip and not ref.box_.is_available:
            others = tuple(member for member in members if member.box_.is_available) or tuple(
                member for member in members if member.box_.has_space
            )
            if others and isinstance(self._route, RoundRobin):
                usable = set(others)
                while ref not in usable:  # rotate over all members, or the turns would become uneven
                    ref = self._route.pick(msg, members)
            elif others:
                ref = self._route.pick(msg, others)
        if ref.box_.closed:  # it stopped itself and is about to restart
            others = tuple(member for member in members if not member.box_.closed)
            if others:
                ref = self._route.pick(msg, others)
        return ref

    def tell(self, msg: M, /) -> None:
        """See `Ref.tell`."""
        self.pick(msg).tell(msg)

    async def send(self, msg: M, /) -> None:
        """See `Ref.send`."""
        # This is `pick`, inlined so that the common case checks availability only once.
        members = self.group.members
        if not members:
            raise NoMembers(self.group.name)
        ref = self._route.pick(msg, members)
        if not ref.box_.is_available or ref.box_.closed:
            ref = self._pick_alternative(ref, msg)
            if not ref.box_.is_available and self._should_wait(ref, msg):
                ref = await self.group.backpressure_.wait_for_member() or ref
        await ref.box_.send((msg, current_cell(), None))  # `Ref.send`, inlined to save a coroutine

    async def ask(self, msg: Asked[M, R], /, *, timeout: float | timedelta | None = None) -> R:  # noqa: ASYNC109
        """See `Ref.ask`. `timeout` includes the wait for an available member."""
        ref = self.pick(msg)
        if not ref.box_.is_available and self._should_wait(ref, msg):
            with trio.move_on_after(inf if timeout is None else check_timeout(timeout)) as scope:
                ref = await self.group.backpressure_.wait_for_member() or ref
            if scope.cancelled_caught:
                await raise_timeout(f"group {self.group.name!r}", msg)
            timeout = max(0.0, scope.deadline - trio.current_time())
        return await ref.ask(msg, timeout=timeout)

    def _should_wait(self, picked: Ref[M], msg: object) -> bool:
        box = picked.box_
        if not self._may_skip or box.spec.policy != "wait" or box.is_control[type(msg)]:
            return False
        box.cell.check_thread()
        if box.has_space or box.closed:
            return any(member.box_.is_running for member in self.group.members)
        return True


def _load(ref: Ref[Any]) -> int:
    return ref.box_.cell.load()


def _identity(ref: Ref[Any]) -> str:
    """Return the node-qualified path, which is the same in every process."""
    cell = ref.box_.cell
    path, node = cell.path, cell.system.node_id
    return path if not node or path.startswith("//") else f"//{node}{path}"
