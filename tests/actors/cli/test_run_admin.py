"""`tenure run --page` obeys `App(admin=)`."""

import json
import signal
import socket
from contextlib import ExitStack

import pytest

from actors.cli import main
from tests._polling import wait_for

from ._worker_page import SECRET, STAFF, worker

PAUSE = {"job": "charge"}
VIEW = {"Tenure-View": '{"viewer": "a"}'}


def token_files(folder, *names):
    for name in names:
        (folder / name).write_text(name * 16)
        (folder / name).chmod(0o600)


@pytest.mark.parametrize("function", ["is_staff", "on_asyncio", "on_trio"])
def test_authorize_decides_who_reads_and_controls_jobs(tmp_path, function):
    with worker(tmp_path, f"AdminApp(authorize={function})") as (child, client):
        for path in "/jobs/list.json", "/tree.json":
            # The dashboard's latest sample of the tree may be older than the app.
            wait_for(lambda path=path: SECRET in client.get(path, headers=STAFF).text)
            anonymous = client.get(path)
            assert (SECRET in anonymous.text, anonymous.headers["Tenure-Redacted"]) == (False, "true")
        assert "Tenure-Redacted" in client.get("/live.json", headers=VIEW).headers
        assert "Tenure-Redacted" not in client.get("/live.json", headers=VIEW | STAFF).headers
        assert client.post("/jobs/pause", json=PAUSE).status_code == 403
        assert client.post("/jobs/pause", json=PAUSE, headers=STAFF).json() == {"is_paused": True}
        for path in "/actor/stop", "/drainz":
            assert client.post(path, json={"path": "/app"}, headers=STAFF).status_code == 403
        child.signal(signal.SIGTERM)
        status, _, errors = child.finish()
        assert (status, "authorize callback" in errors) == (0, False), errors


@pytest.mark.parametrize(
    ("admin", "options", "valid"),
    [
        ("AdminApp(admin_token_file='b')", ["--admin-token-file", "a"], "a"),
        ("AdminApp(admin_token_file='missing')", ["--admin-token-file", "c"], "c"),
        ("AdminApp(admin_token_file='b')", [], "b"),
        ("AdminApp()", [], "c"),
        (None, ["--admin-token-file", "a"], "a"),
    ],
)
@pytest.mark.system
def test_the_token_is_that_of_the_option_then_of_admin_then_of_the_variable(tmp_path, admin, options, valid):
    token_files(tmp_path, *"abc")
    with worker(tmp_path, admin, *options, TENURE_ADMIN_TOKEN_FILE="c") as (_, client):
        for name in "abc":
            for headers in {"Authorization": f"Bearer {name * 16}"}, {"Tenure-Token": name * 16}:
                assert client.post("/jobs/pause", json=PAUSE, headers=headers).is_success is (name == valid)
                assert (SECRET in client.get("/jobs/list.json", headers=headers).text) is (name == valid)


@pytest.mark.system
def test_hosts_and_viewers_apply_and_probes_need_neither(tmp_path):
    with worker(tmp_path, "AdminApp(hosts=['Ops.test'], viewers=1, authorize=lambda s: s['session'])") as (
        child,
        client,
    ):
        assert client.get("/", headers={"Host": "ops.test:8443"}).status_code == 200
        refused = client.get("/", headers={"Host": "other.test:8443"})
        assert (refused.status_code, "'other.test'" in refused.text, "AdminApp(hosts=" in refused.text) == (
            421,
            True,
            True,
        )
        for path in "/livez", "/readyz", "/metrics":
            assert client.get(path, headers={"Host": "other.test"}).status_code == 200
        assert not any("authorize callback" in line for line in child.errors)
        views = [client.get("/live.json", headers={"Tenure-View": f'{{"viewer": "{name}"}}'}) for name in "ab"]
        assert [view.status_code for view in views] == [200, 429]
        assert "Tenure-Redacted" in views[0].headers
        wait_for(lambda: "KeyError: 'session'\n" in child.errors)


@pytest.mark.system
def test_authorize_gets_an_asgi_scope_with_the_client_behind_a_local_proxy(tmp_path):
    with worker(tmp_path, "AdminApp(authorize=prints)") as (child, client):
        client.get("/tree.json?limit=1", headers=STAFF)
        scope = json.loads(child.read_line())
        expected = {"type": "http", "method": "GET", "path": "/tree.json", "query_string": "limit=1", "root_path": ""}
        assert scope.items() >= expected.items()
        assert ["cookie", "user=staff"] in scope["headers"]
        assert (scope["client"][0], scope["server"]) == ("127.0.0.1", ["127.0.0.1", client.base_url.port])
        client.get("/tree.json", headers={"X-Forwarded-For": "127.0.0.1, 192.0.2.7"})
        assert json.loads(child.read_line())["client"][0] == "192.0.2.7"


@pytest.mark.system
def test_an_authorize_that_hangs_denies_and_leaves_connections_for_the_probes(tmp_path):
    with worker(tmp_path, "AdminApp(authorize=hangs)") as (child, client), ExitStack() as stack:
        peers = [
            stack.enter_context(socket.create_connection(("127.0.0.1", client.base_url.port), 30)) for _ in range(70)
        ]
        for peer in peers:
            peer.sendall(b"GET /tree.json HTTP/1.0\r\nHost: localhost\r\n\r\n")
        wait_for(lambda: any("earlier calls of authorize" in line for line in child.errors))
        assert client.get("/readyz").status_code == 200
        for peer in peers:
            with peer.makefile("rb") as reply:
                assert b"Tenure-Redacted: true" in reply.read()
        wait_for(lambda: any("did not return within 5 s" in line for line in child.errors))


@pytest.mark.system
def test_tree_reports_redaction_and_takes_the_token(tmp_path, capsys):
    token_files(tmp_path, "a")
    with worker(tmp_path, "AdminApp(admin_token_file='a')") as (_, client):
        assert main(["tree", str(client.base_url)]) == 0
        assert "redacted. Pass a valid --admin-token-file" in capsys.readouterr().err
        assert main(["tree", str(client.base_url), "--admin-token-file", str(tmp_path / "a")]) == 0
        assert capsys.readouterr().err == ""
