"""Actors whose messages contain refs. Child processes import them."""

from dataclasses import dataclass

from actors import Actor, Inbox, Ref, Request, handles


@dataclass
class Line:
    text: str
    data: bytes = b""


@dataclass
class Count(Request[int]):
    pass


@dataclass
class Join(Request[None]):
    member: Ref[Line]


@dataclass
class Leave(Request[None]):
    member: Ref[Line]


@dataclass
class Members(Request[list[Ref[Line]]]):
    pass


@dataclass
class Self(Request[Ref["RoomMessage"]]):
    pass


@dataclass
class IsSelf(Request[bool]):
    room: Ref[RoomMessage]


@dataclass
class CountOf(Request[int]):
    room: Ref[RoomMessage]


RoomMessage = Line | Count | Join | Leave | Members | Self | IsSelf | CountOf


class Room(Actor[RoomMessage]):
    """Sends each line to its members."""

    def __init__(self) -> None:
        self.members: set[Ref[Line]] = set()

    @handles(Line)
    def line(self, msg: Line) -> None:
        if msg.text == "crash":
            raise RuntimeError("as it was told")
        for member in self.members:
            member.tell(msg)

    @handles(Count)
    def count(self, msg: Count) -> int:
        return len(self.members)

    @handles(Join)
    def join(self, msg: Join) -> None:
        self.members.add(msg.member)

    @handles(Leave)
    def leave(self, msg: Leave) -> None:
        self.members.remove(msg.member)

    @handles(Members)
    def list_members(self, msg: Members) -> list[Ref[Line]]:
        return list(self.members)

    @handles(Self)
    def own_ref(self, msg: Self) -> Ref[RoomMessage]:
        return self.context.ref

    @handles(IsSelf)
    def is_self(self, msg: IsSelf) -> bool:
        return msg.room is self.context.ref

    @handles(CountOf)
    async def count_of(self, msg: CountOf) -> int:
        return await msg.room.ask(Count())


class Guest(Room):
    """Joins another room while it starts."""

    def __init__(self, room: Ref[Join]) -> None:
        super().__init__()
        self.room = room

    async def started(self) -> None:
        await self.room.ask(Join(self.context.ref))


async def produce(inbox: Inbox[Line], collector: Ref[Line], count: int, waits: bool = True) -> None:
    """Send numbered lines and finish, after a first message if it `waits`."""
    inbox.ready()
    if waits:
        await anext(aiter(inbox))
    for number in range(count):
        await collector.send(Line(str(number)))
