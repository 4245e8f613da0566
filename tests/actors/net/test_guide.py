"""The budget, the log collector and the WebSocket chat of the guide, at real size."""

import re
import signal
import socket
import time
from contextlib import contextmanager

import pytest
import trio
from trio_websocket import wrap_client_stream
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect as connect_websocket

from actors import Group
from actors.net import listen
from tests._polling import wait_for
from tests._proxies import haproxy, nginx
from tests._subprocess import TIMEOUT, Child
from tests.actors.net._clients import (
    connect,
    connect_unbuffered,
    expect,
    warnings_of,
)
from tests.project._recipes import import_program, program_with
from tests.project.tutorial_runner import marked_blocks


@contextmanager
def running(source, folder, *options):
    """Start `source` with `tenure run` on a free port, and yield the process and the port."""
    source = re.sub(r"await listen\(system, \d+,", "server = await listen(system, 0,", source)
    source = source.replace("await system.wait", "print(server.addresses[0][1], flush=True)\n    await system.wait")
    (folder / "program.py").write_text(source)
    with Child("-m", "actors.cli", "run", "program:serve", *options, cwd=folder) as server:
        yield server, int(server.read_line())


async def test_budget_in_the_guide_limits_the_bytes_of_the_chat(system, caplog, monkeypatch):
    mailbox = import_program(program_with("class Member(WebSocketConnection"), monkeypatch).Member.mailbox
    chat = import_program(program_with("class Chat(Connection"), monkeypatch, {"line": "text"}).Chat
    chat.mailbox = mailbox
    server = await listen(system, [], chat, Group("room"))
    connect_unbuffered(server)
    sender, line = connect(server), b"x" * 65535 + b"\n"
    for _ in range(160):
        await sender.send_all(line)
        await expect(sender, b"> " + line)
    (warning,) = warnings_of(caplog)
    assert "budget bytes=10000000" in warning


async def test_chat_in_the_guide_limits_the_rate_of_each_client(autojump_clock, system, monkeypatch):
    member = import_program(program_with("class Member(WebSocketConnection"), monkeypatch).Member
    server = await listen(system, [], member, Group("room"))
    async with trio.open_nursery() as nursery:
        fast, other = [await wrap_client_stream(nursery, connect(server), "chat", f"/?name={name}") for name in "ab"]
        start = trio.current_time()
        for number in range(50):
            await fast.send_message(str(number))
        await other.send_message("hello")
        arrivals = {await other.get_message(): trio.current_time() - start for _ in range(51)}
        nursery.cancel_scope.cancel()
    assert [arrivals[text] for text in ("b: hello", "a: 19", "a: 49")] == pytest.approx([0, 0, 3], abs=0.01)


@pytest.mark.system
def test_collector_in_the_guide_stores_every_line_at_sigterm(tmp_path):
    [source] = marked_blocks("test_collector_in_the_guide_stores_every_line_at_sigterm")
    lines = [b"%090d\n" % number for number in range(300_000)]
    with running(source, tmp_path) as (server, port), socket.create_connection(("127.0.0.1", port)):
        for start in range(300):
            with socket.create_connection(("127.0.0.1", port), TIMEOUT) as client:
                client.sendall(b"".join(lines[start::300]))
        server.signal(signal.SIGTERM)
        status, _, errors = server.finish()
    assert (status, "discarded" in errors) == (0, False), errors
    assert sorted((tmp_path / "collected.log").read_bytes().splitlines(keepends=True)) == lines


@pytest.mark.system
def test_chat_in_the_guide_works_behind_nginx(tmp_path):
    def visit(path, origin="http://localhost:3000"):
        return connect_websocket(f"ws://127.0.0.1:{proxy_port}{path}", proxy=None, origin=origin)

    source, location = marked_blocks("test_chat_in_the_guide_works_behind_nginx")
    location += "location /plain/ { proxy_pass http://127.0.0.1:8000/; }"
    with (
        running(source, tmp_path) as (server, port),
        nginx(tmp_path, location.replace("8000", str(port))) as proxy_port,
        visit("/chat/?name=%C3%A9") as sender,
        visit("/chat/?name=b") as other,
    ):
        for *request, status in [("/chat/", 400), ("/chat/?name=a", "http://a.test", 403), ("/plain/?name=a", 400)]:
            with pytest.raises(InvalidStatus, match=str(status)), visit(*request):
                pass
        sender.send(["in ", "fragments"])
        assert other.recv(TIMEOUT) == "é: in fragments"
        assert other.ping().wait(TIMEOUT)
        server.signal(signal.SIGTERM)
        assert (list(other), other.close_code) == ([], 1001)
        status, _, errors = server.finish()
    assert status == 0
    assert "A proxy must forward the Upgrade" in errors


@pytest.mark.system
def test_no_client_of_haproxy_fails_while_a_chat_server_drains(tmp_path):
    def chat():
        with connect_websocket(f"ws://127.0.0.1:{proxy_port}/?name=a", proxy=None, open_timeout=TIMEOUT) as client:
            client.send("hello")
            assert client.recv(TIMEOUT) == "a: hello"

    source, _ = marked_blocks("test_chat_in_the_guide_works_behind_nginx")
    source = source.replace("origins=", 'health_path="/", origins=')
    source = source.replace("self.room.join(", 'print("joined", flush=True); self.room.join(')
    with (
        running(source, tmp_path, "--drain-delay", "4") as (leaving, leaving_port),
        running(source, tmp_path) as (staying, staying_port),
        haproxy(tmp_path, [leaving_port, staying_port]) as proxy_port,
    ):
        time.sleep(0.5)  # A server whose checks fail would be down by now.
        for _ in range(10):
            chat()
        wait_for(lambda: len(leaving.lines) == len(staying.lines) == 1 + 5)
        leaving.signal(signal.SIGTERM)
        wait_for(lambda: chat() or leaving.process.poll() is not None)
        for _ in range(10):
            chat()
        status, _, errors = leaving.finish()
    assert (status, "WARNING" in errors + "".join(staying.errors)) == (0, False), errors
