"""The dashboard's JSON API and admin actions."""

from pathlib import Path
from urllib.parse import quote

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Child, StartFailed, one_for_all, one_for_one, rest_for_one
from actors.entities import open_entities
from actors.page import LivePage, PageSettings, PageSources, _tree_index
from actors.testing import eventually
from lifecycle import ServiceLifecycle, open_runtime
from tests.actors._systems import Crash
from transport import ListenFailed, TransportError

from .._systems import Break, Do, Doer, DoNow, Note, Recorder, busy
from .._trees import Member, spawns
from ..entities._journal import Journal, Write
from ._served import TOKEN, served, write_token

ROW = {"path", "level", "body", "state", "restarts", "queued", "capacity", "handled", "message", "age", "error"}


@pytest.mark.actor_system(unread_failures=Crash)
async def test_api_returns_the_tree_as_json() -> None:
    async with served() as page:
        supervision = await page.system.supervise(one_for_one(), Child(Recorder, [], name="till"), name="bank")
        till = supervision.child("till", Recorder)
        till.tell(Break())
        await eventually(lambda: till.generation == 2)
        free = await busy(till)
        till.tell(Note(1))
        found = await page.json("/tree.json?under=/bank")
        uptime = found.pop("uptime")
        assert 0 < uptime < 60
        age = found["actors"][1].pop("age")
        assert 0 <= age < 60
        assert found == {
            "format": 1,
            "system": "shop",
            "total": 4,
            "omitted": 0,
            "actors": [
                {
                    "path": "/bank",
                    "level": 0,
                    "body": "Supervisor",
                    "state": "idle",
                    "restarts": 0,
                    "queued": 0,
                    "capacity": 1000,
                    "handled": 1,
                    "message": None,
                    "age": None,
                    "error": None,
                    "waiting_for": [],
                },
                {
                    "path": "/bank/till",
                    "level": 1,
                    "body": "Recorder",
                    "state": "running",
                    "restarts": 1,
                    "queued": 1,
                    "capacity": 1000,
                    "handled": 0,
                    "message": "Hold",
                    "error": "Crash: 0",
                    "waiting_for": [],
                },
            ],
        }
        free.set()


async def test_tree_sort_filter_and_limit() -> None:
    async with served() as page:
        parent = await page.system.spawn(Doer, name="a b")
        for name in ("one", "two", "three"):
            await parent.ask(spawns(Recorder, [], name=name))
        page.system.find("/a b/two", Recorder).tell(Note(0))
        await eventually(lambda: page.system.dump().actors[-2].handled == 1)
        for query, paths, omitted in (
            ("", ["/web", "/web/page", "/a b", "/a b/one", "/a b/two", "/a b/three"], 0),
            ("?under=/a%20b&limit=2", ["/a b", "/a b/one"], 2),
            ("?under=/a+b/&sort=handled&limit=1", ["/a b"], 3),
            ("?sort=handled&limit=1&filter=recorder", ["/a b/two"], 2),
            ("?filter=nothing", [], 0),
        ):
            found = await page.json(f"/tree.json{query}")
            assert [actor["path"] for actor in found["actors"]] == paths, query
            assert (found["omitted"], found["total"]) == (omitted, 6)


@pytest.mark.parametrize(
    ("query", "word"),
    [
        ("sort=size", "sort"),
        ("limit=0", "limit"),
        ("limit=10001", "limit"),
        ("limit=-1", "limit"),
        ("limit=%C2%B2", "limit"),
        ("under=web", "under"),
        ("under=/nobody", "/nobody"),
        ("order=path", "order"),
    ],
)
async def test_invalid_query_returns_400(query: str, word: str) -> None:
    async with served() as page:
        reply = await page.get(f"/tree.json?{query}")
        assert reply.status == 400
        assert word in reply.body.decode()
        assert reply.body.count(b"\n") == 1


async def test_api_returns_actor_details_as_json() -> None:
    async with served() as page:
        ref = await page.system.spawn(Doer, name="a")
        child = await ref.ask(spawns(Recorder, [], name="b"))
        await ref.ask(spawns(Doer, name="c"))
        free = await busy(child)
        child.tell(Note(1))
        child.tell(Note(2))
        found = await page.json("/actor.json?path=/a/b")
        assert found.keys() >= ROW | {"format", "stack", "children", "watchers"}
        assert (found["path"], found["level"], found["message"], found["mailbox"]) == ("/a/b", 1, "Hold", {"Note": 2})
        assert any("Recorder.hold" in frame for frame in found["stack"])
        assert (await page.json("/actor.json?path=/a"))["children"] == ["/a/b", "/a/c"]
        assert (await page.get("/actor.json?path=/b")).status == 404
        assert (await page.get("/actor.json")).status == 400
        free.set()


# -- admin actions


async def test_stop_is_permanent(tmp_path: Path) -> None:
    async with served(PageSettings(admin_token_file=write_token(tmp_path))) as page:
        supervision = await page.system.supervise(one_for_one(), Child(Recorder, [], name="till"))
        till = supervision.child("till", Recorder)
        for path, token, status in (("/till", "wrong", 401), ("/nobody", TOKEN, 404), ("/till", TOKEN, 200)):
            assert till.alive
            assert (await page.post("/actor/stop", {"path": path}, token)).status == status
        await eventually(lambda: not till.alive)
        assert supervision.children() == ()


async def test_restart_preserves_mailbox_and_siblings(tmp_path: Path) -> None:
    journal: list[str] = []
    async with served(PageSettings(admin_token_file=write_token(tmp_path))) as page:
        children = [Child(Member, journal, name=name) for name in ("a", "b")]
        supervision = await page.system.supervise(one_for_all(max_restarts=0), *children)
        ref = supervision.child("a", Member)
        until = trio.Event()
        ref.tell(Do(lambda _: until.wait()))
        ref.tell(DoNow(lambda _: journal.append("queued")))
        assert (await page.post("/actor/restart", {"path": "/a"})).status == 200
        await eventually(lambda: ref._mailbox.cell.halting)  # after the current message
        until.set()
        await eventually(lambda: "queued" in journal)
        assert journal == ["started a", "started b", "restarting a", "started a", "queued"]
        assert (ref.generation, supervision.child("b", Member).generation) == (2, 1)
        page.system.stop()


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("strategy", [one_for_one, rest_for_one])
async def test_restart_of_a_busy_actor_does_not_delay_a_sibling(tmp_path, strategy):
    async with served(PageSettings(admin_token_file=write_token(tmp_path))) as page:
        supervision = await page.system.supervise(strategy(), *(Child(Doer, name=name, shutdown=600) for name in "ab"))
        busy, other, until = supervision.child("a", Doer), supervision.child("b", Doer), trio.Event()
        busy.tell(Do(lambda _: until.wait()))
        for _ in range(2):
            assert (await page.post("/actor/restart", {"path": "/a"})).status == 200
        other.tell(DoNow(lambda _: 1 / 0))
        try:
            await eventually(lambda: other.generation == 2)
            assert busy.generation == 1
        finally:
            until.set()
        assert await busy.ask(DoNow(lambda _: busy.generation)) == 2


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_group_restart_takes_over_a_manual_restart(tmp_path):
    journal, until = [], trio.Event()
    async with served(PageSettings(admin_token_file=write_token(tmp_path))) as page:
        supervision = await page.system.supervise(one_for_all(), *(Child(Member, journal, name=name) for name in "ab"))
        first, busy = supervision.child("a", Member), supervision.child("b", Member)
        busy.tell(Do(lambda _: until.wait()))
        assert (await page.post("/actor/restart", {"path": "/b"})).status == 200
        await wait_all_tasks_blocked()
        first.tell(DoNow(lambda _: 1 / 0))
        await wait_all_tasks_blocked()
        until.set()
        assert await busy.ask(DoNow(lambda _: busy.generation)) == 2
        assert [line for line in journal if line.startswith("started")] == ["started a", "started b"] * 2


async def test_drain_during_a_manual_restart_handles_every_message(tmp_path):
    journal = []

    async def slow(actor):
        await actor.context.system.stopping.wait()
        await trio.sleep(0.05)
        journal.append("current")

    async with served(PageSettings(admin_token_file=write_token(tmp_path))) as page:
        busy = (await page.system.supervise(one_for_one(), Child(Doer, name="a"))).child("a", Doer)
        busy.tell(Do(slow))
        busy.tell(DoNow(lambda _: journal.append("queued")))
        assert (await page.post("/actor/restart", {"path": "/a"})).status == 200
        await wait_all_tasks_blocked()
        page.system.drain()
        await page.system.wait_stopped()
    assert journal == ["current", "queued"]
    assert page.system.report.is_healthy()


async def test_restart_of_unsupervised_or_temporary_actor_returns_409(tmp_path: Path) -> None:
    async with served(PageSettings(admin_token_file=write_token(tmp_path))) as page:
        await page.system.spawn(Doer, name="alone")
        await page.system.supervise(one_for_one(), Child(Doer, name="temporary", restart="temporary"))
        for path in ("/alone", "/temporary", "/supervisor-1"):
            reply = await page.post("/actor/restart", {"path": path})
            assert reply.status == 409
            assert path in reply.body.decode()
        for body in ({}, {"path": 1}, {"path": "/alone", "now": True}, []):
            assert (await page.post("/actor/stop", body)).status == 400


async def test_admin_actions_are_disabled_without_token() -> None:
    async with served(PageSettings()) as page:
        assert (await page.post("/actor/stop", {"path": "/web"})).status == 403


# -- the actor


async def test_port_is_released_after_stop() -> None:
    async with served() as page:
        port = page.address[1]
        with pytest.raises(StartFailed) as raised:
            async with served(PageSettings(port=port)):
                pass
        assert isinstance(raised.value.cause, ListenFailed)
        ref = page.system.find("/web/page", LivePage)
        await ref.stop()
        with pytest.raises(OSError):
            await page.get("/")
        async with served(PageSettings(port=port)) as other:
            assert other.address[1] == port


async def test_a_dashboard_without_a_usable_token_does_not_start(tmp_path: Path) -> None:
    with pytest.raises(StartFailed) as raised:
        async with served(PageSettings(admin_token_file=tmp_path / "missing")):
            pass
    assert isinstance(raised.value.cause, TransportError)
    assert "Invalid admin token file" in str(raised.value.cause)


async def test_metrics_and_probes_are_on_the_same_port(tmp_path: Path) -> None:
    service = ServiceLifecycle()
    settings, sources = PageSettings(admin_token_file=write_token(tmp_path)), PageSources(service=service)
    async with open_runtime() as context:
        await service.start(context)
        with trio.fail_after(30, shield=True):  # the end of the shutdown cancels this block
            async with served(settings, sources) as page:
                assert (await page.get("/readyz")).status == 503
                service.mark_ready()
                assert (await page.get("/readyz")).status == (await page.get("/livez")).status == 200
                assert (await page.post("/drainz", None, "wrong")).status == 401
                assert (await page.post("/drainz", None)).status == 200
                assert service.state in ("draining", "stopped")
    async with served(pages={"/metrics": lambda: (200, "text/plain", b"up 1\n")}) as page:
        assert (await page.get("/metrics")).body == b"up 1\n"


@pytest.fixture
def slow_listing(monkeypatch):
    """Make each listing of the actors slow, as on a loaded machine, and any cooldown after it endless."""
    read_tree = _tree_index.read_tree

    async def read_slowly(system):
        await trio.sleep(0.01)
        return await read_tree(system)

    monkeypatch.setattr(_tree_index, "read_tree", read_slowly)
    monkeypatch.setattr(_tree_index, "COOLDOWN_FACTOR", 1e9)
    monkeypatch.setattr(_tree_index, "MAX_COOLDOWN", 1e9)


@pytest.mark.usefixtures("slow_listing")
async def test_small_tree_is_current_after_a_slow_listing() -> None:
    async with served() as page:
        await page.json("/tree.json")
        await page.system.spawn(Doer, name="new")
        found = await page.json("/tree.json")
        assert found["actors"][-1]["path"] == "/new"
        assert "listed_age" not in found


@pytest.mark.usefixtures("slow_listing")
@pytest.mark.parametrize("token", [TOKEN, ""])
async def test_under_finds_an_actor_that_is_newer_than_the_list_of_a_large_tree(token: str) -> None:
    async with served() as page:
        for _ in range(1000):
            await page.system.spawn(Doer)
        total = (await page.json("/tree.json?limit=1", token))["total"]
        for body, *args in (Doer,), (Recorder, []):  # The second takes the path of a listed actor.
            ref = await page.system.spawn(body, *args, name="new")
            assert "listed_age" in await page.json("/tree.json?limit=1", token)
            found = await page.json("/tree.json?under=/new", token)
            assert ([row["body"] for row in found["actors"]], found["total"]) == ([body.__name__], total + 1)
            await ref.stop()
        assert (await page.get("/tree.json?under=/never", token)).status == 400


@pytest.mark.usefixtures("slow_listing")
async def test_a_redacted_path_finds_an_entity_that_is_newer_than_the_list_of_a_large_tree() -> None:
    async with served() as page, open_entities(page.system, Journal, store="embedded:") as entities:
        for _ in range(1000):
            await page.system.spawn(Doer)
        await page.json("/tree.json?limit=1", "")
        await entities.ref(Journal, "secret").ask(Write("a"))
        [path] = (await page.json("/actor.json?path=/entities/host/active", ""))["children"]
        for name in "Journal:secret#1", "Journal:[redacted]#2", "Journal:[redacted]secret#1", "Cart:[redacted]#1":
            assert (await page.get(f"/tree.json?under=/entities/host/active/{quote(name)}", "")).status == 400
        assert "listed_age" in await page.json("/tree.json?limit=1", "")
        detail = await page.get(f"/actor.json?path={quote(path)}", "")
        listing = await page.get(f"/tree.json?under={quote(path)}", "")
        assert (detail.status, listing.status) == (200, 200)
        assert all(b"Journal:[redacted]#1" in each.body and b"secret" not in each.body for each in (detail, listing))
