"""An actor accepts an `int` for a `float`, as type checkers do."""

import enum

import pytest

from actors import Actor, Inbox, MessageRefused, handles


class Level(enum.IntEnum):
    LOW = 1


async def floats(inbox: Inbox[float | None], log):
    log += [message async for message in inbox]


async def complexes(inbox: Inbox[complex], log):
    log += [message async for message in inbox]


async def integers(inbox: Inbox[int], log):
    log += [message async for message in inbox]


class Floats(Actor[float]):
    def __init__(self, log):
        self.log = log

    @handles(float)
    def take(self, message):
        self.log.append(message)


class FloatsAndEnums(Floats):
    @handles(enum.Enum)
    def take_enum(self, message):
        self.log.append(message.name)


class FloatsAndObjects(Floats):
    @handles(object)
    def take_other(self, message):
        self.log.append("other")


@pytest.mark.actor_system(unread_failures=MessageRefused)
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (floats, [1.5, 2, 1]),
        (complexes, [1.5, 2, 1, 3j]),
        (integers, [2, 1]),
        (Floats, [1.5, 2, 1]),
        (FloatsAndEnums, [1.5, 2, "LOW"]),
        (FloatsAndObjects, [1.5, "other", "other", "other"]),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
async def test_number_goes_to_a_wider_type_if_its_own_classes_have_no_handler(actor_system, body, expected):
    ref = await actor_system.spawn(body, log := [])
    for message in (1.5, 2, Level.LOW, 3j):
        ref.tell(message)
    await ref.drain()
    assert log == expected
