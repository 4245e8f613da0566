"""FastAPI under real servers."""

import contextlib
import re
import socket
import struct

import httpx2
import pytest
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from tests._polling import wait_for

from ._server import load, serving

pytestmark = pytest.mark.system

APP = "tests.actors.aio._app:app"
TOKEN = "0123456789abcdef" * 2
AUTHORIZED = {"Authorization": f"Bearer {TOKEN}"}


@pytest.fixture(scope="module", params=["uvicorn", "uvloop", "hypercorn-trio"])
def start(request, tmp_path_factory):
    token = tmp_path_factory.mktemp("token") / "token"
    token.write_text(TOKEN)
    token.chmod(0o600)
    return lambda path=token: serving(request.param, APP, tmp_path_factory.mktemp("server"), TOKEN_FILE=str(path))


@pytest.fixture(scope="module")
def server(start):
    with start() as server:
        yield server
        assert "Traceback" not in server.log()


def test_admin_app_serves_probes_metrics_and_dashboard(server):
    get = server.client.get
    assert get("/admin/readyz").json() == {"status": "ready", "state": "ready"}
    assert get("/admin/livez").status_code == 200
    assert "Worker" in get("/admin/metrics").text
    wait_for(lambda: "/worker" in get("/admin/tree.json").text)  # The first sample may be older than the worker.
    assert get("/admin/actor.json", params={"path": "/worker"}).status_code == 200
    page = get("/admin", follow_redirects=True)
    assert "default-src 'none'" in page.headers["content-security-policy"]
    assert get("/admin/", headers={"If-None-Match": page.headers["etag"]}).status_code == 304
    assert server.client.head("/admin/").headers["content-length"] == str(len(page.content))
    assert get("/admin/missing").status_code == 404


def test_admin_app_applies_the_dashboard_access_checks(server):
    def restart(headers, path="/supervised"):
        return server.client.post("/admin/actor/restart", json={"path": path}, headers=headers).status_code

    assert restart({}) == restart({"Authorization": "Bearer wrong"}) == 401
    assert server.client.post("/admin/drainz").status_code == 401
    assert restart({**AUTHORIZED, "Host": "other.example"}) == 421
    assert restart({**AUTHORIZED, "Origin": "http://other.example"}) == 403
    assert restart({**AUTHORIZED, "Content-Type": "text/plain"}) == 415
    assert restart(AUTHORIZED) == 200
    assert restart(AUTHORIZED, "x" * 33_000) == 413
    assert server.client.get("/admin/tree.json", headers={"Origin": "http://other.example"}).status_code == 403


def test_viewer_limit_applies_and_websockets_are_rejected(server):
    views = [server.client.get("/admin/live.json", headers={"Tenure-View": f'{{"viewer": "{name}"}}'}) for name in "ab"]
    assert [view.status_code for view in views] == [200, 429]
    with pytest.raises(InvalidStatus, match="403"):
        connect(f"ws://127.0.0.1:{server.client.base_url.port}/admin/live", proxy=None)


def test_client_disconnect_cancels_the_handler_of_a_streaming_response(server):
    with server.client.stream("GET", "/stream") as response:
        wait_for(lambda: "handler started" in server.log())
        # Close with a reset, because Hypercorn takes an orderly close for the end of the input only.
        connection = response.extensions["network_stream"].get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    server.client.post("/jobs/1").raise_for_status()
    wait_for(lambda: "done 1" in server.log())
    assert "handler cancelled" in server.log()


def has_only_errors_of_dropped_requests(log):
    errors = re.findall(r"Traceback \(most recent call last\):\n(?:  .*\n)+([\w.]+)", log)
    return 0 < len(errors) == log.count("Traceback") and {*errors} <= {"actors.ActorStopped", "trio.BusyResourceError"}


def test_sigterm_under_load_finishes_every_accepted_message(start):
    with start() as server:
        assert server.client.get("/admin/live.json", headers={"Tenure-View": '{"viewer": "a"}'}).status_code == 200
        with load(lambda number: server.client.post(f"/jobs/{number}")) as accepted:
            wait_for(lambda: len(accepted) > 100)
            server.process.terminate()
            server.process.wait(50)
        assert set(accepted) <= set(map(int, re.findall(r"done (\d+)", server.log())))
        assert "cleaned up" in server.log()
        if "hypercorn" in server.process.args and has_only_errors_of_dropped_requests(server.log()):
            pytest.xfail("the Trio worker of Hypercorn 0.19 drops its requests in flight")
        assert "Traceback" not in server.log()


@pytest.mark.parametrize(
    ("path", "logged"), [("/jobs/-1", "negative job"), ("/jobs/-2", "fatal job"), ("/admin/drainz", "system stopped")]
)
def test_server_exits_when_its_actor_system_stops(start, path, logged):
    with start() as server:
        with contextlib.suppress(httpx2.TransportError):
            server.client.post(path, headers=AUTHORIZED)
        server.process.wait(30)
        assert logged in server.log()


def test_setup_failure_fails_the_server_start(start, tmp_path):
    with (
        pytest.raises(AssertionError, match="TransportError: Invalid admin token file"),
        start(tmp_path / "missing") as server,
    ):
        server.process.wait(30)  # hypercorn may log its address before it exits
        raise AssertionError(server.log())


def test_starlette_test_client_can_run_the_lifespan_repeatedly():
    from fastapi.testclient import TestClient

    from ._app import app

    for _ in range(2):
        assert TestClient(app).get("/admin/readyz").status_code == 503
        with TestClient(app) as client:
            assert client.get("/admin/readyz").status_code == 200
            assert client.post("/admin/drainz", headers=AUTHORIZED).status_code == 403  # no token file
