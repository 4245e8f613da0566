"""Every argument that takes a store URL also takes MODULE:APP."""

import json
import logging
import sys
from dataclasses import dataclass
from importlib import import_module
from types import ModuleType

import pytest
import trio

from actors import InvalidSetting, Request, handles
from actors.app import App
from actors.cli import main
from actors.cli._registry import COMMANDS
from actors.entities import Entity, EntitySettings
from tests.examples.programs import python


@dataclass
class Add(Request[int]):
    pass


class Cart(Entity[Add, int]):
    @handles(Add)
    def add(self, message: Add) -> int:
        self.state += 1
        return self.state


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """The module `shop`, whose `app` has a job and an entity type. `moved` is the same app on another store."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setitem(sys.modules, "shop", module := ModuleType("shop"))
    for name in "app", "moved":
        app = App("store-front", f"sqlite:{name}.db", entity_settings=EntitySettings(partitions=4), token="t" * 16)
        app.entity(Cart)
        setattr(module, name, app)
        setattr(module, f"{name}_job", app.job(name="charge")(lambda: None))
    return module


@pytest.fixture
def tenure(capsys, caplog):
    for name in "tenure", "tenure.mq":
        caplog.set_level(logging.getLogger(name).level, name)  # Restores the levels that the commands change.

    async def run(command, status=0):
        capsys.readouterr()
        found = await trio.to_thread.run_sync(main, command.split())
        out, err = capsys.readouterr()
        assert found == status, err
        return json.loads(out) if "--json" in command else out + err

    return run


def test_no_store_argument_takes_only_a_url():
    only_url = set()
    for name in COMMANDS:
        module = import_module(f"actors.cli._commands._{name}")
        for parser in (module.parser(), *(module.subcommand_parser(each) for each in module.parser().commands)):
            only_url |= {name for action in parser.actions if action.metavar == "URL"}
    assert only_url == {"tree", "top"}  # Theirs is a dashboard's.


async def test_channels_uses_the_apps_store_and_cluster(shop, tenure):
    async with shop.app.open(jobs="none"):
        await shop.app_job.enqueue()
    assert [(each["name"], each["messages"]) for each in await tenure("channels shop:app --json")] == [("charge", 1)]
    assert await tenure("channels shop:app --cluster default --json") == []
    assert await tenure("channels sqlite:app.db --json") == []

    await tenure("channels shop:app --payload shop:app --copy-to shop:moved --copy-payload-to shop:moved")
    assert await tenure("channels shop:app charge --set capacity=5") == "Channel charge now has capacity=5.\n"
    assert await tenure("channels shop:app charge --purge") == "Messages deleted from channel charge: 1.\n"
    assert [each["backlog"] for each in await tenure("jobs shop:app --json")] == [0]
    assert [each["backlog"] for each in await tenure("jobs shop:app --store shop:moved --json")] == [1]
    assert "moved.db tenure run shop:app" in await tenure("jobs shop:app --store shop:moved")


async def test_nodes_uses_the_apps_cluster(shop, tenure):
    async with shop.app.open(address="127.0.0.1"):
        [node] = await tenure("nodes shop:app --json")
        assert "127.0.0.1" in node["address"]
        assert await tenure("nodes sqlite:app.db --json") == []
    assert "only if it has an address" in await tenure("nodes shop:app")


async def test_entities_move_between_apps(shop, tenure):
    async with shop.app.open():
        await shop.app.ref(Cart, "ada").ask(Add())
    assert [each["key"] for each in await tenure("entities list shop:app --json")] == ["ada"]
    await tenure("entities export shop:app all.jsonl")
    await tenure("entities import shop:moved all.jsonl")
    await tenure("entities redrive shop:moved")
    await tenure("entities delete shop:app Cart ada")
    await tenure("entities show shop:app Cart ada", 2)
    assert (await tenure("entities show shop:moved Cart ada --json"))["state"] == 1


@pytest.mark.parametrize("command", ["migrate", "entities import"])
async def test_a_new_store_has_the_partitions_that_the_app_needs(shop, tenure, command):
    await tenure("migrate sqlite:old.db")
    await tenure("entities export sqlite:old.db all.jsonl")
    await tenure(f"{command} shop:app {'all.jsonl' if 'import' in command else ''}")
    async with shop.app.open():
        assert await shop.app.ref(Cart, "ada").ask(Add()) == 1


async def test_an_app_without_entities_accepts_any_partitions(shop, tenure):
    shop.plain = App("plain", "sqlite:app.db")
    await tenure("migrate shop:app")
    assert "4 partitions" in await tenure("migrate shop:plain")


async def test_the_environment_overrides_the_apps_store(shop, tenure, postgres_schema, monkeypatch, tmp_path):
    monkeypatch.setenv("TENURE_STORE", postgres_schema)
    for command in "channels", "nodes", "entities list":
        await tenure(f"{command} shop:app", 2)
    assert await tenure("migrate shop:app --sql") != await tenure("migrate --sql")
    assert "4 partitions" in await tenure("migrate shop:app")
    assert await tenure("entities list shop:app --json") == []
    assert not [*tmp_path.iterdir()]


async def test_reading_a_missing_store_names_it_and_creates_nothing(shop, tenure, tmp_path):
    commands = "channels {}", "channels {} --copy-to shop:moved", "nodes {}", "jobs shop:moved --store {}"
    for command in (*commands, "entities list {}", "entities show {} Cart ada", "entities export {} all.jsonl"):
        assert f"{tmp_path}/app.db" in await tenure(command.format("shop:app"), 2)
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize(("store", "words"), [("embedded:", "private to its process"), (None, "has no store URL")])
async def test_an_app_without_a_shared_store_is_refused(shop, tenure, store, words):
    shop.app = App("shop", store)
    for command in "channels", "nodes", "migrate", "entities list", "tubes -l 127.0.0.1 -p 0 -b data --claim-in":
        assert words in await tenure(f"{command} shop:app", 2)


async def test_a_url_is_never_taken_for_a_module(shop, tenure, tmp_path):
    await tenure("migrate sqlite:state")
    assert (tmp_path / "state").exists()
    assert await tenure("channels SQLite:state --json") == []
    for url in "localhost:2379", "postgres:shop", "sqlite3:state.db":
        assert "Invalid store URL" in await tenure(f"channels {url}", 2)
    assert "or a store URL, such as sqlite:PATH" in await tenure("channels sqlite3:state", 2)


def test_what_the_module_prints_stays_out_of_the_output(tmp_path):
    (tmp_path / "loud.py").write_text("from actors.app import App\nprint('hello')\napp = App('loud', 'sqlite:loud.db')")
    status, output, errors = python("-m", "actors.cli", "migrate", "loud:app", "--json", folder=tmp_path)
    assert (status, json.loads(output)["store"], errors) == (0, f"sqlite:{tmp_path}/loud.db", "hello\n")


@pytest.mark.parametrize(
    ("variable", "option", "value"),
    [
        ("TENURE_PAGE", "--page", "nowhere"),
        ("TENURE_LOG_LEVEL", "--log-level", "loud"),
        ("TENURE_SHUTDOWN_TIMEOUT_SECONDS", "--within", "soon"),
        ("TENURE_DRAIN_DELAY_SECONDS", "--drain-delay", "-1"),
        ("TENURE_DRAIN_DELAY_SECONDS", "--drain-delay", "500"),
    ],
)
async def test_an_invalid_value_is_blamed_on_its_source(shop, tenure, monkeypatch, variable, option, value):
    monkeypatch.setattr("actors.cli._commands._run.configure_logging", lambda level: None)
    monkeypatch.setenv(variable, value)
    error = await tenure("run shop:app", status=2)
    assert (variable in error, option in error) == (True, False)
    error = await tenure(f"run shop:app {option}={value}", status=2)
    assert (variable in error, option in error) == (False, True)


async def test_an_unknown_job_in_the_environment_names_the_variable(shop, monkeypatch):
    monkeypatch.setenv("TENURE_JOBS", "chrage")
    with pytest.raises(InvalidSetting, match=r"no job named 'chrage' \(from TENURE_JOBS\)"):
        async with shop.app.open():
            pass
