"""The chat example on two processes, from an installed wheel, in headless Chromium."""

import shutil
from contextlib import AsyncExitStack

import pytest
import trio

from benchmarks.page._browser import open_tab
from tests._subprocess import ROOT
from tests.actors.aio._server import serving

from .test_shop import PATIENCE, check_backup, python, variables  # noqa: F401 (a fixture)

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]

LINES = "[...lines.children].map(item => item.textContent)"


@pytest.mark.parametrize("victim", [0, 1], ids=["owner", "other"])
async def test_all_clients_show_the_same_lines_across_sigkill(victim, chromium, python, variables, tmp_path):  # noqa: F811
    source = shutil.copy(ROOT / "examples/chat.py", tmp_path)
    assert len((tmp_path / source).read_text().splitlines()) < 80
    async with AsyncExitStack() as stack:

        async def start(name, *options):
            (tmp_path / name).mkdir()
            place = {"python": python, "cwd": tmp_path, "options": options}
            server = serving("uvicorn", "chat:api", tmp_path / name, **place, **variables)
            return await trio.to_thread.run_sync(stack.enter_context, server)

        async def say(numbers):
            for number in numbers:
                for client, tab in enumerate(tabs):
                    await tab.run(f"document.forms[0].line.value = '{client} <b>{number}</b>'")
                    await tab.run("document.forms[0].requestSubmit()")

        servers = [await start("first"), await start("second")]
        tabs = [await stack.enter_async_context(open_tab(chromium)) for _ in range(4)]
        for tab, server in zip(tabs, servers * 2, strict=True):
            await tab.go(str(server.client.base_url.join("/lobby")))
            await tab.until("typeof socket !== 'undefined' && socket.readyState === WebSocket.OPEN")
        await say(range(15))
        await tabs[victim].until("lines.children.length > 0")
        servers[victim].kill()
        await say(range(15, 25))
        await tabs[1 - victim].until(f"{LINES}.includes('{1 - victim} <b>24</b>')", PATIENCE)
        await start("restarted", "--port", str(servers[victim].client.base_url.port))
        await say(range(25, 40))
        shown = [await tab.until(f"lines.children.length >= 160 && {LINES}", PATIENCE) for tab in tabs]
    assert shown == [shown[0]] * 4
    for client in "0123":
        assert [line for line in shown[0] if line[0] == client] == [f"{client} <b>{n}</b>" for n in range(40)]
    await trio.to_thread.run_sync(check_backup, variables, tmp_path, "chat.db")
