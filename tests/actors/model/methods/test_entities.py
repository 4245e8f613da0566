"""The methods of entities, and the calls that their stores hold.

`python -m tests.actors.model.methods.test_entities FOLDER` wrote `tests/formats/calls-1`.
"""

import shutil
import sqlite3
import sys
import tempfile
from abc import ABC, abstractmethod
from contextlib import closing
from dataclasses import dataclass
from datetime import date
from pathlib import Path
from unittest import mock

import pytest
import trio

from actors import ActorCrashed, Call, InvalidSetting, MessageRefused, method
from actors.entities import Entity, EntitySettings, MemoryEntityStore, open_entities
from actors.testing import open_test_system
from tests._postgres import PostgresServer, sql
from tests._subprocess import ROOT
from tests.actors.app._job_table import dump
from tests.actors.entities._backup import assert_backup_restores
from tests.actors.entities._servers import REBALANCING, each, start

from ._shop import Item, Listener, Shelf

FOLDER = ROOT / "tests/formats/calls-1"
FOREVER = EntitySettings(request_window=1e9)


@dataclass
class Room:
    number: int


class Alarm(Entity[Call["Alarm"], list[str]]):
    """The release that wrote the fixture."""

    @method
    def set(self, room: Room) -> Room:
        self.remind("ring", Alarm.ring(room, date(2030, 1, 2), tone="bell"), after=0)
        self.tell(Alarm, "other", Alarm.note("outbox", 1))
        return room

    @method
    def ring(self, room: Room, day: date, *, tone: str = "beep") -> None:
        self.state.append(f"{room.number} {day} {tone}")

    @method
    def note(self, text, level=0):
        self.state.append(f"{text} {level}")

    @method
    def list(self) -> list[str]:
        return self.state


class Changed(Entity[Call["Changed"], list[str]]):
    """A later release, which has added, moved and removed parameters, and renamed a method."""

    stored_name = "Alarm"

    @method
    def set(self, room: Room, floor: int = 0) -> Room:
        raise AssertionError("the stored reply must be used")

    @method
    def ring(self, day: date, room: Room, volume: int = 3, tone: str = "beep") -> None:
        self.state.append(f"{room.number} {day} {tone} {volume}")

    @method(stored_name="note", removed_fields=("level",))
    def write(self, text: str) -> None:
        self.state.append(text)

    @method
    def list(self) -> list[str]:
        return self.state


async def write(url):
    """Leave a reply, a reminder that is due, and a call in the outbox."""
    with mock.patch("actors.entities._runtime._delivery.Deliveries.deliver", mock.AsyncMock(return_value=False)):
        async with open_test_system() as system, open_entities(system, Alarm, store=url, settings=FOREVER) as entities:
            await entities.ref(Alarm, "a").ask(Alarm.set(Room(7)), request_id="first")


async def first_lines(ref, cls):
    with trio.fail_after(60):
        while not (lines := await ref.ask(cls.list())):  # noqa: ASYNC110
            await trio.sleep(0.02)
    return lines


@pytest.mark.parametrize(
    ("kind", "cls", "expected"),
    [
        ("sqlite", Alarm, [["7 2030-01-02 bell"], ["outbox 1"]]),
        ("postgresql", Changed, [["7 2030-01-02 bell 3"], ["outbox"]]),
        ("sqlite", Changed, [["7 2030-01-02 bell 3"], ["outbox"]]),
        ("postgresql", Alarm, [["7 2030-01-02 bell"], ["outbox 1"]]),
    ],
)
async def test_stored_calls_of_version_1(kind, cls, expected, request, tmp_path):
    url = f"sqlite:{shutil.copy(FOLDER / 'alarms.db', tmp_path)}"
    if kind == "postgresql":
        sql(url := request.getfixturevalue("postgres").create_database(), (FOLDER / "postgres.sql").read_bytes())
    rows = await trio.to_thread.run_sync(assert_backup_restores, url)
    assert (len(rows["replies"]), len(rows["messages"])) == (1, 2)
    async with open_test_system() as system, open_entities(system, cls, store=url, settings=FOREVER) as entities:
        assert await entities.ref(cls, "a").ask(cls.set(Room(8)), request_id="first") == Room(7)
        assert [await first_lines(entities.ref(cls, key), cls) for key in ("a", "other")] == expected


async def test_turns_of_a_class_that_is_defined_in_a_function(system, autojump_clock):
    class Alarm(Entity[Call["Alarm"], int]):  # The module has another class of this name.
        @method
        async def divide(self, divisor: int) -> float:
            self.state += 1
            return self.state / divisor

    async with open_entities(system, Alarm, store="embedded:") as entities:
        alarm = entities.ref(Alarm, "a")
        with pytest.raises(ActorCrashed):
            await alarm.ask(Alarm.divide(0))
        assert [await alarm.ask(Alarm.divide(1), request_id=name) for name in "aab"] == [1, 1, 2]
        with pytest.raises(MessageRefused, match=r"Changed\.list"):
            await alarm.ask(Changed.list())


async def test_an_abstract_method_without_an_override_fails(system, autojump_clock):
    class Archive(Entity[Call["Archive"], int], ABC):
        @method
        @abstractmethod
        def save(self) -> None: ...

        @method
        def size(self) -> int:
            return self.state

    class Forgetful(Archive): ...

    async with open_entities(system, Forgetful, store="embedded:") as entities:
        with pytest.raises(ActorCrashed) as crash:
            await entities.ref(Forgetful, "a").ask(Archive.save())
        assert "Forgetful does not implement the abstract method" in str(crash.value.cause)
        assert await entities.ref(Forgetful, "a").ask(Archive.size()) == 0


class Backlog(Shelf[Item], Entity[Call["Backlog"], list[Call[Listener]]]):
    @method
    def keep(self, call: Call[Listener]) -> list[Call[Listener]]:
        self.state.append(call)
        return self.state


async def test_a_generic_base_and_calls_in_the_state(system):
    store = MemoryEntityStore()
    for count in 1, 2:
        async with open_entities(system, Backlog, store=store) as entities:
            backlog = entities.ref(Backlog, "a")
            assert await backlog.ask(Backlog.keep(Listener.hear("x"))) == [Listener.hear("x")] * count
            assert await backlog.ask(Backlog.repeat(Item("tea"))) == [Item("tea")] * 2


async def test_definition_errors_name_the_method(system):
    class Waiting(Entity[Call["Waiting"], int]):
        @method
        def wait(self, event: trio.Event) -> None: ...

    class Raising(Entity[Call["Raising"], int]):
        @method(raises=KeyError)
        def get(self) -> None: ...

    for cls, text in (Waiting, r"the message Waiting\.wait.*event"), (Raising, r"Raising\.get cannot use raises="):
        with pytest.raises(InvalidSetting, match=text):
            async with open_entities(system, cls, store="embedded:"):
                pass


class Before(Entity[Call["Before"], int]):
    stored_name = "Tally"

    @method
    def add(self, amount: int) -> int:
        self.state += amount
        return self.state


class After(Entity[Call["After"], int]):
    stored_name = "Tally"

    @method
    def add(self, amount: int, times: int = 1) -> int:
        self.state += amount * times
        return self.state


@pytest.mark.tenure_simulation(seeds=1, check_replay=False)
async def test_a_parameter_with_a_default_can_be_added_while_both_releases_share_a_cluster(simulation):
    (old,), (new,) = await start(simulation, "a", Before), await start(simulation, "b", After)
    await trio.sleep(REBALANCING)
    assert old.partitions
    assert new.partitions
    assert await old.ask_all(Before.add(2)) == each(2)
    assert await new.ask_all(After.add(3)) == each(5)
    # The old release refuses an argument that it would lose.
    outcomes = await new.ask_all(After.add(1, times=10))
    assert {reply if isinstance(reply, int) else "times" in str(reply) for reply in outcomes} == {15, True}


if __name__ == "__main__":
    (folder := Path(sys.argv[1])).mkdir()
    with tempfile.TemporaryDirectory() as place, PostgresServer() as server:
        for url in f"sqlite:{place}/alarms.db", server.create_database():
            trio.run(write, url)
        with closing(sqlite3.connect(f"{place}/alarms.db")) as file:
            file.execute("VACUUM INTO ?", (str(folder / "alarms.db"),))
        (folder / "postgres.sql").write_text(dump(server, url))
