"""`AdminApp` finds its routes under each host's reading of `root_path`."""

from urllib.parse import unquote, urljoin

import pytest
import trio
from fastapi import FastAPI
from starlette.applications import Starlette
from starlette.routing import Mount

from actors import aio
from actors.app import App

from ._server import SERVERS, serving

ROUTES = {"/": 200, "/main.js": 200, "/readyz": 200, "/metrics": 200, "/tree.json": 200, "/jobs/retry": 405}
ROUTES |= {"/missing": 404, "/missing/readyz": 404}


@pytest.fixture
async def admin(autojump_clock):
    app = App("shop", "embedded:", admin=aio.AdminApp())
    async with app.open():
        yield app.admin


async def request(application, target, root_path=""):
    """Call `application` as a server does, and return the first message of the response."""
    raw_path, _, query = target.partition("?")
    scope = {"type": "http", "method": "GET", "path": unquote(raw_path), "raw_path": raw_path.encode()}
    scope |= {"root_path": root_path, "query_string": query.encode(), "headers": [(b"host", b"localhost")]}
    sent = []

    async def receive():
        await trio.lowlevel.checkpoint()
        return {"type": "http.request"}

    async def send(message):
        sent.append(message)

    await application(scope, receive, send)
    return sent[0]


def starlette(*prefixes):
    def build(application):
        for prefix in reversed(prefixes):
            application = Starlette(routes=[Mount(prefix, application)])
        return application

    return build


def fastapi(root_path, prefix):
    def build(application):
        api = FastAPI()
        api.root_path = root_path  # The constructor's argument is deprecated in new versions.
        api.mount(prefix, application)
        return api

    return build


def litestar(prefix):
    """Rewrite the scope as a mount of Litestar 2.25 does."""

    def build(application):
        async def mount(scope, receive, send):
            path = scope["path"].removeprefix(scope["root_path"]).removeprefix(prefix)
            await application({**scope, "path": path.rstrip("/") + "/"}, receive, send)

        return mount

    return build


HOSTS = {  # the host, the server's root_path, and the mount point in the path that the server passes on
    "alone": (starlette(), "", ""),
    "alone with a root path": (starlette(), "/api", "/api"),
    "alone with a stripped root path": (starlette(), "/api", ""),
    "alone with a slash": (starlette(), "/api/", "/api"),
    "alone with an encoded root path": (starlette(), "/caf%C3%A9", "/caf%C3%A9"),
    "uvicorn": (starlette("/admin"), "/api", "/api/admin"),
    "uvicorn with a slash": (starlette("/admin"), "/api/", "/api//admin"),
    "uvicorn with an encoded root path": (starlette("/admin"), "/my%20api", "/my%2520api/admin"),
    "hypercorn": (starlette("/admin"), "/api/v1", "/admin"),
    "nested": (starlette("/v1", "/ops/admin"), "/api", "/api/v1/ops/admin"),
    "encoded": (starlette("/café 1"), "/api", "/caf%C3%A9%201"),
    "fastapi, stripped": (fastapi("/api", "/admin"), "", "/admin"),
    "fastapi, stripped, with a slash": (fastapi("/api/", "/ops/admin/"), "", "/ops/admin"),
    "fastapi, kept": (fastapi("/api", "/admin"), "", "/api/admin"),
    "fastapi, named like a route": (fastapi("/api", "/jobs"), "", "/jobs"),
    "litestar": (litestar("/admin"), "", "/admin"),
    "litestar, root path like a route": (litestar("/admin"), "/jobs", "/jobs/admin"),
}


async def test_routes_are_found_below_the_mount_point(admin):
    for name, (build, root_path, prefix) in HOSTS.items():
        host = build(admin)
        assert {route: (await request(host, prefix + route, root_path))["status"] for route in ROUTES} == ROUTES, name


@pytest.mark.parametrize(("build", "root_path"), [(starlette(), "/a b"), (litestar("/a b"), "")])
async def test_mount_point_without_a_slash_redirects_below_the_proxys_prefix(admin, build, root_path):
    response = await request(build(admin), "/a%20b?tab=jobs", root_path)
    location = dict(response["headers"])[b"location"].decode()
    assert response["status"] == 307
    assert urljoin("https://shop.test/stripped/a%20b", location) == "https://shop.test/stripped/a%20b/?tab=jobs"


async def test_other_spellings_do_not_get_past_a_rule_for_an_exact_path(admin):
    for path in "/admin/metrics/", "/admin//metrics":
        assert (await request(starlette("/admin")(admin), path))["status"] == 404


@pytest.mark.system
@pytest.mark.parametrize(
    ("kind", "root_path"), [("uvicorn", "/api"), ("uvloop", "/my%20api/"), ("hypercorn-trio", "/api/v1")]
)
def test_server_with_a_root_path_behind_a_proxy_that_strips_it(kind, root_path, tmp_path, monkeypatch):
    monkeypatch.setitem(SERVERS, kind, f"{SERVERS[kind]} --root-path {root_path}")
    with serving(kind, "tests.actors.aio._app:app", tmp_path) as server:
        assert {route: server.client.get(f"/admin{route}").status_code for route in ROUTES} == ROUTES


def test_a_dashboard_without_the_lifespan_says_how_to_start_it():
    from starlette.testclient import TestClient

    app = App("shop", "embedded:")
    routes = [Mount("/admin", app.admin)]
    for path in "/admin/", "/admin/readyz":
        response = TestClient(Starlette(routes=routes), "http://localhost").get(path)
        assert (response.status_code, response.json()["status"]) == (503, "service unavailable")
        assert "lifespan=app.lifespan" in response.json()["hint"]
    with TestClient(Starlette(routes=routes, lifespan=app.lifespan), "http://localhost") as client:
        assert client.get("/admin/").status_code == 200
    assert client.get("/admin/").json() == {"status": "service unavailable"}  # It has stopped.
