"""Groups and routers: several actors of one kind, addressed together or one at a time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Generic, TypeVar, final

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
    """Actors that take messages of type `M`, in the order in which they joined: `workers = Group[Job]("workers")`.

    An object like any other; an actor may be in several, and may be in another process. A member leaves by itself as
    soon as it has been told to end, or has ended. A restart changes nothing.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._joined: dict[Ref[M], None] = {}
        self._members: tuple[Ref[M], ...] | None = None
        self.backpressure_: GroupBackpressure = GroupBackpressure(self)

    def __repr__(self) -> str:
        return f"<Group {self.name}, {len(self.members)} members>"

    def join(self, ref: Ref[M], /) -> None:
        """Take `ref` in. Sync; twice is once, and an actor that has been told to end has left again at once."""
        if ref not in self._joined and not ref.box_.cell.is_leaving:
            self._joined[ref] = None
            self._members = None
            ref.box_.cell.extras.groups.append(self.left_)
            self.backpressure_.wake()

    def leave(self, ref: Ref[M], /) -> bool:
        """Let `ref` go. Sync; False if it was no member."""
        if ref not in self._joined:
            return False
        ref.box_.cell.extras.groups.remove(self.left_)
        self.left_(ref)
        return True

    def left_(self, ref: Ref[Any]) -> None:
        self._joined.pop(ref, None)
        self._members = None
        self.backpressure_.wake()

    @property
    def members(self) -> tuple[Ref[M], ...]:
        """The members; the same tuple until one joins or leaves."""
        if self._members is None:
            self._members = tuple(self._joined)
        return self._members

    def broadcast(self, msg: M, /) -> int:
        """Tell every member; returns how many accepted. Sync. A full mailbox does not raise: its member is left out."""
        return sum([ref.tell_quietly_(msg) for ref in self.members])

    def round_robin(self) -> Router[M]:
        """A router that takes each member in turn."""
        return Router(self, RoundRobin())

    def least_loaded(self) -> Router[M]:
        """A router that takes the member with the fewest messages, queued or in hand; those with equally many take
        turns. One that is being restarted, or out of reach for a moment, is taken when there is no other. Of members in
        other processes it knows what they tell, some hundredths of a second late, and what it has sent since."""
        return Router(self, LeastLoaded(_load))

    def hash_by(self, key: Callable[[M], Key]) -> Router[M]:
        """A router that sends messages with the same key to the same member, as long as it is one: rendezvous hashing,
        so a member that leaves moves its own keys only. The key is text, bytes or a whole number. Every process that
        sees the same members takes the same one."""
        return Router(self, HashBy(key, _identity))

    def at_random(self, rng: random.Random) -> Router[M]:
        """A router that takes any member, each with the same chance."""
        return Router(self, RandomChoice(rng))


@final
class Router(Generic[M]):
    """Sends each message to one member of a group. Used like a ref. Raises `NoMembers` when the group is empty.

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
        """The member that would take `msg`. Sync; counts as a turn."""
        members = self.group.members
        if not members:
            raise NoMembers(self.group.name)
        ref = self._route.pick(msg, members)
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
        if ref.box_.closed:  # it has stopped itself, and is about to be started again
            others = tuple(member for member in members if not member.box_.closed)
            if others:
                ref = self._route.pick(msg, others)
        return ref

    def tell(self, msg: M, /) -> None:
        """See `Ref.tell`."""
        self.pick(msg).tell(msg)

    async def send(self, msg: M, /) -> None:
        """See `Ref.send`."""
        ref = self.pick(msg)
        if not ref.box_.is_available and self._should_wait(ref, msg):
            ref = await self.group.backpressure_.wait_for_member() or ref
        await ref.send(msg)

    async def ask(self, msg: Asked[M, R], /) -> R:
        """See `Ref.ask`."""
        ref = self.pick(msg)
        if not ref.box_.is_available and self._should_wait(ref, msg):
            ref = await self.group.backpressure_.wait_for_member() or ref
        return await ref.ask(msg)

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
    """What the actor is called in every process: its path, and the node that leads there."""
    cell = ref.box_.cell
    path, node = cell.path, cell.system.node_id
    return path if not node or path.startswith("//") else f"//{node}{path}"
