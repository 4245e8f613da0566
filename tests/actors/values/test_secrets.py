"""A secret reaches its handler, and no listing, error or log shows it."""

import base64
import dataclasses
import logging
import re
import sys
import traceback
from types import ModuleType
from typing import Generic, NamedTuple, TypeVar

import pydantic
import pytest
import trio
from pydantic import Secret, SecretBytes, SecretStr
from starlette.datastructures import Secret as Setting
from typing_extensions import TypedDict

from actors import Request, handles
from actors.app import App
from actors.cli import main
from actors.entities import Entity
from actors.mq import open_channels
from tests._polling import until
from tests.actors.app._support import failed_jobs
from transport.wire import register_type

T = TypeVar("T")
KEY = SecretStr("hunter2")


@dataclasses.dataclass
class Login:
    user: str = "ada"
    password: SecretStr | None = None


@dataclasses.dataclass
class Guest:
    user: str


class Pair(NamedTuple):
    name: str
    key: SecretStr


class Hook(pydantic.BaseModel):
    url: str
    key: str | SecretStr
    pairs: list[Pair]
    login: Login

    @pydantic.field_serializer("key", when_used="json")
    def reveal(self, key):
        return key.get_secret_value()


class Folder(TypedDict):
    key: SecretStr
    folders: list[Folder]


class Entry(TypedDict, Generic[T]):
    value: T


class Item(NamedTuple, Generic[T]):
    value: T


class Renamed(pydantic.BaseModel):
    key: SecretStr = pydantic.Field(alias="api_key")

    @pydantic.model_serializer
    def rename(self):
        return {"token": self.key}

    @pydantic.model_validator(mode="before")
    @classmethod
    def restore(cls, data):
        return {"key": data["token"]} if "token" in data else data


class Flattened(pydantic.BaseModel):
    key: SecretStr

    @pydantic.model_serializer
    def flatten(self):
        return self.key.get_secret_value()

    @pydantic.model_validator(mode="before")
    @classmethod
    def restore(cls, data):
        return {"key": data} if isinstance(data, str) else data


class Extras(pydantic.BaseModel, extra="allow"):
    __pydantic_extra__: dict[str, SecretStr]


class Token:
    def __init__(self, text):
        self._text = text

    def __eq__(self, other):
        return self._text == other._text

    def get_secret_value(self) -> str:
        return self._text

    __hash__ = None


class RegisteredToken(Token): ...


register_type(RegisteredToken, str, unstructure=Token.get_secret_value)


class Unusual(pydantic.BaseModel, arbitrary_types_allowed=True):
    user: str = "ada"
    entry: Entry[SecretStr] = {"value": KEY}
    item: Item[SecretStr] = Item(KEY)
    renamed: Renamed = Renamed(api_key=KEY)
    flattened: Flattened = Flattened(key=KEY)
    extras: Extras = Extras(more=KEY)
    either: list[SecretStr] | tuple[int, int] = [KEY]
    token: Token = Token("hunter2")
    registered: RegisteredToken = RegisteredToken("hunter2")


LOGIN = Login("ada", KEY)
HOOK = Hook(url="visible", key=KEY, pairs=[Pair("ada", KEY)], login=LOGIN)
ARGUMENTS = {
    "key": KEY,
    "many": {"a": [SecretBytes(b"hunter2")]},
    "pin": Secret(424242),
    "who": (LOGIN, Guest("bob")),
    "hook": HOOK,
    "folder": {"key": KEY, "folders": [{"key": KEY, "folders": []}]},
    "by_key": {KEY: 1},
}


@pytest.fixture
def app(tmp_path, monkeypatch):
    """An app that the commands find as `crm:app`."""
    monkeypatch.setenv("TENURE_STORE", f"sqlite:{tmp_path}/crm.db")
    monkeypatch.setitem(sys.modules, "crm", ModuleType("crm"))
    return new_version()


def new_version():
    sys.modules["crm"].app = App("crm")
    return sys.modules["crm"].app


async def shown(capsys, *arguments):
    """Return the output of a command, after checking that neither it nor its JSON form has a secret."""
    capsys.readouterr()
    for options in (), ("--json",):
        assert await trio.to_thread.run_sync(main, [*arguments, *options]) == 0
    text = "".join(capsys.readouterr())
    decoded = [base64.b64decode(one) for one in re.findall(r'"base64": "([^"]*)"', text)]
    assert "hunter2" not in f"{text} {decoded}"
    assert "424242" not in text
    return text


async def wait_for_failure(url, job):
    await until(lambda: failed_jobs(url, job, "crm"))


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_failed_job_shows_no_secret(app, tmp_path, capsys, caplog):
    caplog.set_level(logging.DEBUG, "tenure")
    received = []

    @app.job(retries=0)
    async def sync(
        key: SecretStr,
        many: dict[str, list[SecretBytes]],
        pin: Secret[int],
        who: tuple[Login | Guest, ...],
        hook: Hook,
        folder: Folder,
        by_key: dict[SecretStr, int],
    ):
        received.append({name: value for name, value in locals().items() if name in ARGUMENTS})
        raise ConnectionError(f"cannot use {hook!r}")

    async with app.open():
        await sync.enqueue(**ARGUMENTS)
        await wait_for_failure(f"sqlite:{tmp_path}/crm.db", "sync")
    assert received == [ARGUMENTS]
    listing = await shown(capsys, "jobs", "crm:app", "--failed")
    assert all(text in listing for text in ("key='**********'", "ada", "bob", "visible"))
    assert "**********" in await shown(capsys, "channels", "crm:app", "sync", "--dead-letters")
    assert "hunter2" not in caplog.text

    new_version()  # It does not know the job.
    assert "**********" in await shown(capsys, "jobs", "crm:app", "--failed")


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_secret_setting_of_starlette_is_masked(app, tmp_path, capsys):
    received = []

    @app.job(retries=0)
    async def sync(key: Setting):
        received.append(key)
        raise ConnectionError

    async with app.open():
        await sync.enqueue(Setting("hunter2"))
        await wait_for_failure(f"sqlite:{tmp_path}/crm.db", "sync")
    assert [(type(key), str(key)) for key in received] == [(Setting, "hunter2")]
    assert "key='**********'" in await shown(capsys, "jobs", "crm:app", "--failed")


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_argument_that_became_secret_is_masked(app, tmp_path, capsys):
    @app.job(name="sync", retries=0)
    async def before(key: str):
        raise ConnectionError

    async with app.open():
        await before.enqueue("hunter2")
        await wait_for_failure(f"sqlite:{tmp_path}/crm.db", "sync")

    @new_version().job
    async def sync(key: SecretStr): ...

    assert "key='**********'" in await shown(capsys, "jobs", "crm:app", "--failed")


@pytest.mark.parametrize("payload", [LOGIN, HOOK, Unusual()], ids=["dataclass", "model", "unusual"])
async def test_dead_letter_shows_no_secret(tmp_path, capsys, payload):
    url = f"sqlite:{tmp_path}/kv.db"
    async with open_channels(url) as kv, kv.producer("c", max_deliveries=1) as producer, kv.consumer("c") as consumer:
        await producer.put(payload)
        message = await consumer.get()
        assert message.decode(type(payload)) == payload
        await message.nack()
        while not await kv.dead_letters("c"):  # noqa: ASYNC110
            await trio.sleep(0.02)
        assert "ada" in await shown(capsys, "channels", url, "c", "--dead-letters")


@dataclasses.dataclass
class Save(Request[Login]):
    login: Login


async def test_entity_shows_no_secret(app, capsys):
    @app.job
    async def sync(key: SecretStr): ...

    @app.entity
    class Account(Entity[Save, Login]):
        @handles(Save)
        def save(self, msg):
            self.state = msg.login
            self.remind("again", msg, after=3600)
            self.enqueue(sync, KEY)
            return self.state

    async with app.open(jobs=[]):
        assert await app.ref(Account, "a").ask(Save(LOGIN)) == LOGIN
        text = await shown(capsys, "entities", "show", "crm:app", "Account", "a")
        assert all(part in text for part in ("ada", "again", "**********"))
        assert "**********" in await shown(capsys, "jobs", "crm:app", "sync", "--list", "waiting")


class Short(pydantic.BaseModel):
    key: SecretStr = pydantic.Field(max_length=3)


async def test_refusal_shows_no_secret(deliver):
    with pytest.raises(TypeError, match=r"Short\.key: Value should have at most 3") as caught:
        await deliver(Short, Short.model_construct(key=KEY))
    error = caught.value
    while error is not None:  # Error trackers also record suppressed contexts.
        assert "hunter2" not in "".join(traceback.format_exception_only(error))
        error = error.__cause__ or error.__context__
