"""At a signal, entities store what the actors still send them, and their turns can still use the actors."""

import pytest

from ._signals import healthy_output, output_after, service

pytestmark = pytest.mark.system

BANK = """
from actors.entities import Entity, open_entities

class Account(Entity[Call["Account"], list[int]]):
    @method
    def add(self, row: int) -> None:
        self.state.append(row)

    @method
    async def audit(self, row: int) -> None:
        say("ready")
        await outlast_the_signal(SYSTEM)
        await SYSTEM.find("/writer", Writer).send(Writer.add(row))
        self.state.append(row)

    @method
    def rows(self) -> list[int]:
        return self.state

class Importer(Actor[Call["Importer"]]):
    def __init__(self, account):
        self.account = account

    @method
    async def add(self, row: int) -> None:
        await outlast_the_signal(self.context.system)
        await self.account.send(Account.add(row))

    @method
    async def audit(self, row: int) -> None:
        await self.account.ask(Account.audit(row))

    async def stopping(self, reason):
        await self.account.send(Account.add(99))

async def main(system):
    global SYSTEM
    SYSTEM = system
    entities = await system.enter(open_entities(system, Account, store="sqlite:bank.db"))
    account = entities.ref(Account, "ada")
    if sys.argv[1] == "read":
        return say(*await account.ask(Account.rows()))
    await system.spawn(Writer, name="writer")
    importer = await system.spawn(Importer, account)
    if sys.argv[1] == "audit":
        importer.tell(Importer.audit(7))
    else:
        for row in range(3):
            importer.tell(Importer.add(row))
        say("ready")
    await system.wait_stopped()
"""


def stored(folder):
    with service(folder, BANK, "read") as process:
        return healthy_output(process)


def test_backlog_and_hook_of_an_actor_are_stored_in_an_entity(tmp_path):
    with service(tmp_path, BANK, "import") as process:
        process.expect("ready")
        assert output_after(process) == ["saved"]
    assert stored(tmp_path) == ["0 1 2 99"]


def test_running_turn_reaches_an_actor_and_commits(tmp_path):
    with service(tmp_path, BANK, "audit") as process:
        process.expect("ready")
        assert output_after(process) == ["saved 7"]
    assert stored(tmp_path) == ["7 99"]
