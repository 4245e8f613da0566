"""Access control and text handling in a mounted dashboard. The requests are in-process ASGI calls."""

import asyncio
import json
from contextlib import asynccontextmanager
from functools import partial

import httpx2
import pytest
import trio

from actors import Actor, ActorCrashed, Child, Mailbox, Request, aio, handles, one_for_one
from actors.entities import Entity, open_entities
from actors.page import PageSources
from leases import LeaseManager, MemoryStore
from lifecycle import Budget

from .._systems import Doer
from .._trees import calls, raises, settled
from ..entities._journal import Lines, Write
from ..node._pair import Recorder, Watch, open_pair
from ..page._served import TOKEN, write_token
from ._loops import on

SECRET = "s3cr3t"
SIGNED_IN = {"Authorization": f"Bearer {TOKEN}"}
CART = "/entities/host/active/Cart:[redacted]#1"


@pytest.fixture(autouse=True)
def no_cooldowns(monkeypatch):
    """Keep the samples current. The pauses between them depend on real CPU time."""
    monkeypatch.setattr("actors.page._sampler.COOLDOWN_FACTOR", 0)


class Cart(Entity[Write, Lines]):
    def __init__(self, till):
        self.till = till

    @handles(Write)
    async def write(self, msg):
        await self.till.ask(Pay(msg.line))
        return 0


class Pay(Request[None]):
    def __init__(self, card):
        self.card = card


class Till(Actor[Pay]):
    @handles(Pay)
    async def pay(self, msg):
        await trio.sleep_forever()


class BrokenChannels:
    def __init__(self, text):
        self.text = text

    async def channels(self):
        raise OSError(self.text)


def client_of(admin):
    return httpx2.AsyncClient(transport=httpx2.ASGITransport(admin), base_url="http://localhost")


async def poll(client, viewer="a", seen=0, headers=None, **wish):
    view = json.dumps({"viewer": viewer, "seq": seen + 1, "seen": seen, "wish": wish})
    return await client.get("/live.json", headers={"Tenure-View": view, **(headers or {})})


async def crashed(system, name, text):
    ref = (await system.supervise(one_for_one(), Child(Doer, name=name))).child(name, Doer)
    with pytest.raises(ActorCrashed):
        await ref.ask(raises(ValueError(text)))
    await settled(1)
    return ref


@asynccontextmanager
async def shop(system, tmp_path, text=SECRET, key=SECRET):
    """Serve a system that has `text` or `key` in every place for application data."""
    admin, manager = aio.AdminApp(admin_token_file=write_token(tmp_path)), LeaseManager()
    await admin.start(system, PageSources(leases=manager, channels=BrokenChannels(text)))
    system.service.group.spawn_cancellable(manager.run)
    await crashed(system, "clerk", text)
    await system.spawn(Doer, name="limited", mailbox=Mailbox(budget=Budget.root("users", count=10).child(key)))
    till = await system.spawn(Till, name="till")
    async with (
        open_entities(system, partial(Cart, till), store="embedded:") as entities,
        await manager.grant(MemoryStore(), 100, label=text),
        client_of(admin) as client,
        trio.open_nursery() as nursery,
    ):
        for number in (1, 2):
            nursery.start_soon(entities.ref(Cart, f"{key}-{number}").ask, Write(key))
            await settled(0.1)
        await poll(client, tab="channels")
        await settled(2)
        yield client
        nursery.cancel_scope.cancel()
        await till.kill()


async def everything(client, headers):
    """Return the response of every route, for every actor and tab."""
    found = {path: await client.get(path, headers=headers) for path in ("/tree.json", "/metrics", "/livez", "/readyz")}
    for number, row in enumerate(found["/tree.json"].json()["actors"]):
        found[f"actor {number}"] = await client.get("/actor.json", params={"path": row["path"]}, headers=headers)
        found[f"pane {number}"] = await poll(client, headers=headers, actor=row["path"])
    for tab, _ in found["pane 0"].json()["head"]["tabs"][1:]:
        found[tab] = await poll(client, headers=headers, tab=tab)
    assert {response.status_code for response in found.values()} == {200}
    return found


async def test_application_data_is_redacted_on_every_route(actor_system, tmp_path):
    async with shop(actor_system, tmp_path) as client:
        full = await everything(client, SIGNED_IN)
        rows = full["/tree.json"].json()["actors"]
        details = {row["path"]: full[f"actor {number}"].json() for number, row in enumerate(rows)}
        assert SECRET in details["/till"]["sender"]
        assert SECRET in details["/clerk"]["error"]
        assert SECRET in details["/limited"]["budget"]["path"]
        assert SECRET in details["/entities/host/active"]["children"][0]
        assert all(SECRET in full[name].text for name in ("leases", "channels", "pane 0"))
        assert SECRET not in full["/metrics"].text
        for headers in ({}, {"Authorization": "Bearer wrong"}, {"X-Forwarded-For": "127.0.0.1"}):
            redacted = await everything(client, headers)
            assert redacted.keys() == full.keys()
            assert [name for name, each in redacted.items() if SECRET in each.text or ".py" in each.text] == []
        assert "Tenure-Redacted" in redacted["/tree.json"].headers
        assert "Tenure-Redacted" not in full["/tree.json"].headers
        shown = redacted["/tree.json"].json()["actors"]
        assert len({row["path"] for row in shown}) == len(rows)
        assert {CART, "/till"} <= {row["path"] for row in shown}
        for name in ("/tree.json", *(f"actor {number}" for number in range(len(rows)))):
            assert types(redacted[name].json()) == types(full[name].json())
        assert redacted["entities"].json()["part"] == full["entities"].json()["part"]


def types(value):
    if isinstance(value, dict):
        return {key: types(item) for key, item in value.items()}
    return [types(item) for item in value] if isinstance(value, list) else type(value)


async def test_queries_cannot_confirm_a_guessed_key(actor_system, tmp_path):
    async def answers(client, key, headers):
        path = CART.replace("[redacted]", f"{key}-1")
        queries = [("/tree.json", "filter", key), ("/tree.json", "under", path), ("/actor.json", "path", path)]
        found = [await client.get(route, params={name: value}, headers=headers) for route, name, value in queries]
        found += [await poll(client, headers=headers, **wish) for wish in ({"filter": key}, {"actor": path})]
        return [(each.status_code, each.text.replace(key, "KEY")) for each in found]

    async with shop(actor_system, tmp_path) as client:
        assert await answers(client, SECRET, {}) == await answers(client, "guess", {})
        right, wrong = await answers(client, SECRET, SIGNED_IN), await answers(client, "guess", SIGNED_IN)
        assert all(one != other for one, other in zip(right, wrong, strict=True))
        assert [row["path"] for row in (await client.get("/tree.json", params={"under": CART})).json()["actors"]] == [
            CART
        ]


async def test_a_change_of_a_hidden_error_is_not_reported(actor_system):
    admin = aio.AdminApp()
    await admin.start(actor_system)
    clerk = await crashed(actor_system, "clerk", "one")
    async with client_of(admin) as client:
        await poll(client)
        await settled(2)
        await poll(client, filter="clerk")
        with pytest.raises(ActorCrashed):
            await clerk.ask(raises(ValueError("two")))
        await settled(1)
        (change,) = (await poll(client, seen=1, filter="clerk")).json()["changes"].values()
    assert change["restarts"] == 2
    assert "error" not in change


async def test_paths_of_remote_actors_are_redacted():
    admin = aio.AdminApp()
    async with open_pair() as pair, client_of(admin) as client:
        await admin.start(pair.here)
        pair.a.export(await pair.here.spawn(Recorder, [], name="watcher"), "watcher")
        watcher = await pair.b.find("watcher", Recorder, at="a")
        sender = await pair.there.spawn(Doer, name=SECRET)
        await sender.ask(calls(lambda _: watcher.tell(Watch())))
        await settled(1)
        assert (await client.get("/actor.json?path=/watcher")).json()["watching"] == ["[redacted]"]


async def test_websocket_is_rejected_because_it_bypasses_http_middleware(actor_system):
    admin, sent = aio.AdminApp(authorize=lambda scope: True), []
    await admin.start(actor_system)

    async def receive():
        return {"type": "websocket.connect"}

    async def send(message):
        sent.append(message)

    await admin({"type": "websocket", "path": "/tree.json", "headers": [(b"host", b"localhost")]}, receive, send)
    assert sent == [{"type": "websocket.close"}]


async def accept_later(scope):
    await trio.lowlevel.checkpoint()
    return True


@pytest.mark.parametrize(
    ("authorize", "redacted", "logged"),
    [
        (lambda scope: True, False, None),
        (accept_later, False, None),
        (lambda scope: accept_later(scope), False, None),
        (lambda scope: False, True, None),
        (lambda scope: None, True, None),
        (lambda scope: scope["user"], True, "KeyError"),
        pytest.param(
            lambda scope: object(),
            True,
            "must return True or False",
            marks=pytest.mark.actor_system(unread_failures=TypeError),
        ),
    ],
)
async def test_authorize_decides_about_reading_only(actor_system, tmp_path, caplog, authorize, redacted, logged):
    admin = aio.AdminApp(admin_token_file=write_token(tmp_path), authorize=authorize)
    await admin.start(actor_system)
    await crashed(actor_system, "clerk", SECRET)
    caplog.clear()
    async with client_of(admin) as client:
        assert (await client.get("/readyz")).status_code == 200
        assert (await client.post("/actor/stop", json={"path": "/clerk"})).status_code == 401
        assert (await client.post("/drainz")).status_code == 401
        assert SECRET in (await client.get("/tree.json", headers={"Tenure-Token": TOKEN})).text
        assert caplog.text == ""
        for response in (await client.get("/actor.json?path=/clerk"), await poll(client, actor="/clerk")):
            assert (response.status_code, SECRET not in response.text) == (200, redacted)
    assert caplog.text == "" if logged is None else logged in caplog.text


def test_authorize_must_be_callable():
    with pytest.raises(TypeError, match="authorize must be a function"):
        aio.AdminApp(authorize=True)


@on("asyncio")
async def test_authorize_runs_in_the_task_of_the_request():
    seen = []

    async def authorize(scope):
        await asyncio.sleep(0)
        seen.append((asyncio.current_task(), scope["path"]))
        return True

    admin = aio.AdminApp(authorize=authorize)
    async with aio.open_system() as system, client_of(admin) as client:
        await admin.start(system)
        assert "Tenure-Redacted" not in (await client.get("/tree.json")).headers
    assert seen == [(asyncio.current_task(), "/tree.json")]


async def test_each_poll_is_authorized_and_viewers_are_limited(actor_system):
    allowed = True
    admin = aio.AdminApp(authorize=lambda scope: allowed, viewers=1)
    await admin.start(actor_system)
    await crashed(actor_system, "clerk", SECRET)
    async with client_of(admin) as client:
        assert SECRET in (await poll(client, actor="/clerk")).text
        assert (await poll(client, seen=1)).json()["seq"] == 2
        assert (await poll(client, seen=7)).json() == (await poll(client, "other", seen=1)).json() == {}
        assert (await poll(client, "other")).status_code == 429
        allowed = False
        assert (await poll(client, seen=2, actor="/clerk")).json() == {}
        assert (await poll(client, "other", actor="/clerk")).json()["actor"]["error"] == "[redacted]"
        assert (await poll(client, "third")).status_code == 429
        await trio.sleep(6)
        assert (await poll(client, "third")).status_code == 200


HOSTILE = "\ud83d\0\x1b[2J\x9b\u202e" + "x" * 2**20


def strings(value):
    if isinstance(value, dict):
        value = [*value, *value.values()]
    return [text for item in value for text in strings(item)] if isinstance(value, list) else [str(value)]


async def test_any_text_is_printable_and_bounded(actor_system, tmp_path):
    async def body(inbox):
        async for _ in inbox:
            await trio.sleep_forever()

    body.__name__ = body.__qualname__ = HOSTILE
    message = type("Message", (), {"__qualname__": HOSTILE})
    async with shop(actor_system, tmp_path, text=HOSTILE, key="\0\x1b[2J" + "k" * 100) as client:
        ref = await actor_system.spawn(body)
        ref.tell(message())
        await settled(2)
        found = await everything(client, SIGNED_IN)
        await ref.kill()
        del found["/metrics"]
        texts = strings([each.json() for each in found.values()])
        assert all(text.isprintable() for text in texts)
        limits = {text: 4000 if text.partition(": ")[0].endswith("Error") else 2000 for text in texts}  # a last error
        assert [(text[:40], len(text)) for text, limit in limits.items() if len(text) > limit] == []
        assert all(r"\ud83d\x00\x1b[2J" in found[name].text.replace("\\\\", "\\") for name in ("leases", "channels"))

        junk = "%ed%a0%bd%00%1b%0a" + "x" * 30_000
        headers = {**SIGNED_IN, "Content-Type": "application/json"}
        errors = [
            await client.get(f"{route}{junk}") for route in ("/tree.json?", "/tree.json?under=/", "/actor.json?path=")
        ]
        for text in (b'"\\ud83d"', b'"\xff"', b'"\\u001b\\u0000"'):
            errors.append(await client.post("/actor/stop", content=b'{"path": %b}' % text, headers=headers))
            errors.append(await client.get("/live.json", headers={b"Tenure-View": b"{%b: 1}" % text}))
        for error in errors:
            assert error.status_code in (400, 404)
            assert error.text[:-1].isprintable()
            assert len(error.text) <= 1001
