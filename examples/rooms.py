"""Chat rooms over TCP, with an actor for each room. A client's first line names its room, and the others go to it."""

import actors
from actors import Actor, Call, Group, MailboxFull, PerKey, Ref, System, method, one_for_one
from actors.net import Connection, Server, listen


class Room(Actor):
    def __init__(self, name: bytes) -> None:
        self.members = Group[Call[Member]]("members")  # A member that stops leaves the group by itself.

    @method
    def join(self, member: Ref[Call[Member]]) -> None:
        self.members.join(member)
        # An actor with a service task is not idle, so a silent room does not expire until its last member has left.
        # Calling `drain()` in an empty room instead would lose a member whose `join` is already queued.
        self.context.start_service(member.wait_stopped)

    @method
    def say(self, line: bytes) -> None:
        self.members.broadcast(Member.show(line))


class Member(Connection):
    def __init__(self, rooms: PerKey[bytes, Call[Room]]) -> None:
        self.rooms = rooms
        self.room_name: bytes | None = None

    async def received(self, line: bytes) -> None:
        try:
            if self.room_name is None:
                await self.rooms.ask(line, Room.join(self.context.ref))
                self.room_name = line
                await self.write(b"* joined\n")
            else:
                await self.rooms.ask(self.room_name, Room.say(line))
        except MailboxFull:  # Clients choose the keys, so they can reach `max_keys`.
            await self.write(b"* too many rooms, try again later\n")

    @method
    async def show(self, line: bytes) -> None:
        await self.write(b"> " + line + b"\n")


async def start(system: System, port: int, max_rooms: int = 10_000) -> Server:
    # A restart would forget the members, so a room resumes after an exception.
    resume = one_for_one(on={Exception: "resume"})
    rooms = await system.per_key(Room, idle_timeout=10, max_keys=max_rooms, strategy=resume)
    return await listen(system, port, Member, rooms, name="server", idle_timeout=3600)


async def serve(system: System) -> None:
    await start(system, 7000)
    await system.wait_stopped()


if __name__ == "__main__":
    actors.run(serve, service=True)
