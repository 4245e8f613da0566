"""A new entity class that may be a renamed one does not start until `stored_name` says what it is."""

import io
import shutil
from contextlib import asynccontextmanager
from dataclasses import dataclass

import attrs
import pydantic
import pytest
import trio

from actors import Call, InvalidSetting, method
from actors.app import App
from actors.entities import Entity, open_entities
from actors.entities._admin._transfer import export_store, import_store
from actors.testing import open_test_system
from tests._postgres import sql
from tests._releases import RELEASES, extract_release
from tests._subprocess import ROOT, Child, environment


class Deposits:
    @method
    def deposit(self, amount: int) -> int:
        self.state += amount
        return self.state


class Wallet(Deposits, Entity[Call["Wallet"], int]):
    pass


class Account(Deposits, Entity[Call["Account"], int]):
    @method
    def close(self) -> None:
        self.delete()


class Renamed(Deposits, Entity[Call["Renamed"], int]):
    stored_name = "Wallet"


class Points(Deposits, Entity[Call["Points"], int]):
    stored_name = "Points"


class Visits(Entity[Call["Visits"], int]):
    @method
    def visit(self) -> int:
        self.state += 1
        return self.state


@pytest.fixture(params=["sqlite", "postgresql"])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:{tmp_path / 'bank.db'}"
    return request.getfixturevalue("postgres").create_database()


@asynccontextmanager
async def in_system(url, cls):
    async with open_test_system() as system, open_entities(system, cls, store=url) as entities:
        yield entities


@asynccontextmanager
async def in_app(url, cls, name="bank"):
    app = App(name, store=url)
    app.entity(cls)
    async with app.open():
        yield app


async def ask(url, cls, message, host=in_system):
    async with host(url, cls) as entities:
        return await entities.ref(cls, "ada").ask(message)


async def assert_refused(url, cls, old="Wallet", host=in_system):
    with pytest.raises(InvalidSetting, match=f'stored_name = "{old}" on {cls.__name__}.*"{cls.__name__}"'):
        async with host(url, cls):
            pass


@pytest.mark.parametrize("host", [in_system, in_app])
async def test_a_renamed_class_starts_only_with_a_stored_name(url, host):
    await ask(url, Wallet, Wallet.deposit(100), host)
    for _ in range(2):  # A refused start does not make the type known.
        await assert_refused(url, Account, host=host)
    assert await ask(url, Wallet, Wallet.deposit(5), host) == 105
    assert await ask(url, Renamed, Renamed.deposit(5), host) == 110
    assert await ask(url, Points, Points.deposit(5), host) == 5
    assert await ask(url, Visits, Visits.visit(), host) == 1


async def test_a_rename_is_refused_while_the_old_process_is_running(url):
    async with in_system(url, Wallet) as entities:
        await entities.ref(Wallet, "ada").ask(Wallet.deposit(100))
        await assert_refused(url, Account)
        assert await entities.ref(Wallet, "ada").ask(Wallet.deposit(5)) == 105


async def test_a_type_without_data_or_of_another_app_is_no_candidate(url):
    async with in_app(url, Points):
        pass
    await ask(url, Wallet, Wallet.deposit(100), in_app)
    async with in_app(url, Account, "shop") as app:
        assert await app.ref(Account, "ada").ask(Account.deposit(5)) == 5


@dataclass
class Plain:
    count: int = 0


@attrs.define
class Defined:
    count: int = 0


class Model(pydantic.BaseModel):
    count: int = 0


def holder(name, state_type, value=None):
    class Methods:
        @method
        def fill(self) -> None:
            if value is None:
                self.remind("later", Methods.fill(), after=3600)
            else:
                self.state = value

    class Base(Methods, Entity[Call[Methods], state_type]):
        pass

    return type(name, (Base,), {})


@pytest.mark.parametrize(
    ("state_type", "value"),
    [(Plain, Plain(1)), (Defined, Defined(1)), (Model, Model(count=1)), (dict[str, int], {"a": 1}), (list[int], [1])],
)
async def test_the_new_class_must_be_able_to_load_the_states(tmp_path, state_type, value):
    url, old = f"sqlite:{tmp_path / 'bank.db'}", holder("Old", state_type, value)
    await ask(url, old, old.fill())
    await assert_refused(url, holder("New", state_type), "Old")
    other = holder("Other", str, "text")
    await ask(url, other, other.fill())


async def test_a_type_with_only_reminders_is_a_candidate(url):
    old = holder("Old", int)
    await ask(url, old, old.fill())
    await assert_refused(url, holder("New", int), "Old")


async def test_the_record_follows_the_methods_of_the_latest_start(url):
    await ask(url, Account, Account.deposit(100))
    await ask(url, without_close := type("Account", (Wallet,), {}), without_close.deposit(1))
    await assert_refused(url, Wallet, "Account")


async def test_a_rename_is_refused_after_an_import(url, tmp_path):
    source, export = f"sqlite:{tmp_path / 'source.db'}", io.BytesIO()
    await ask(source, Wallet, Wallet.deposit(100))
    await trio.to_thread.run_sync(export_store, source, export, print)
    (tmp_path / "export").write_bytes(export.getvalue())
    with (tmp_path / "export").open("rb") as file:
        await trio.to_thread.run_sync(lambda: import_store(url, file, None, replace=False, warn=print))
    await assert_refused(url, Account)
    assert await ask(url, Renamed, Renamed.deposit(5)) == 105


async def test_stored_message_names(url):
    """The fixture has a `Wallet` with a balance of 100."""
    fixtures = ROOT / "tests/formats/entities-2.1"
    if url.startswith("sqlite:"):
        shutil.copy(fixtures / "bank.db", url.removeprefix("sqlite:"))
    else:
        sql(url, (fixtures / "postgres.sql").read_bytes())
    await assert_refused(url, Account)
    assert await ask(url, Visits, Visits.visit()) == 1
    assert await ask(url, Wallet, Wallet.deposit(5)) == 105


PROGRAM = """
import sys, trio
from actors import Call, method, open_system
from actors.entities import Entity, open_entities

url, name, amount, seconds = sys.argv[1:]

class Any(Entity[Call["Any"], int]):
    stored_name = name

    @method
    def deposit(self, amount: int) -> int:
        self.state += amount
        return self.state

async def main():
    async with open_system() as system, open_entities(system, Any, store=url) as entities:
        print(await entities.ref(Any, "ada").ask(Any.deposit(int(amount))))
        await trio.sleep(float(seconds))

trio.run(main)
"""


@pytest.fixture(params=RELEASES)
def deposit_in_release(request, url, tmp_path):
    variables = environment() | {"PYTHONPATH": str(extract_release(request.param, tmp_path / "release"))}

    def run(name, amount, seconds=0):
        with Child("-c", PROGRAM, url, name, str(amount), str(seconds), cwd=tmp_path, env=variables) as child:
            status, output, errors = child.finish()
        assert status == 0, errors
        return int(output)

    return lambda *arguments: trio.to_thread.run_sync(run, *arguments)


@pytest.mark.system
async def test_a_store_of_a_release_is_protected_and_can_return_to_it(url, deposit_in_release):
    assert await deposit_in_release("Wallet", 100) == 100
    await assert_refused(url, Account)
    assert await deposit_in_release("Wallet", 1) == 101
    async with in_system(url, Renamed) as entities:
        assert await entities.ref(Renamed, "ada").ask(Renamed.deposit(1)) == 102
        assert await deposit_in_release("Wallet", 1) == 103
    assert await deposit_in_release("Wallet", 1) == 104
    await assert_refused(url, Account)
    assert await ask(url, Visits, Visits.visit()) == 1


@pytest.mark.system
async def test_a_type_that_was_removed_under_a_release_is_no_candidate(url, deposit_in_release):
    await deposit_in_release("Wallet", 100)
    await deposit_in_release("Points", 0, 3)
    assert await ask(url, Visits, Visits.visit()) == 1
