"""The mounted dashboard as deployed: two uvicorn workers behind nginx, with Chromium and the CLI as clients."""

import httpx2
import pytest
import trio

from actors.cli import main
from benchmarks.page._browser import open_tab
from tests._proxies import nginx

from ..page._served import TOKEN, write_token
from ._protected_app import KEY
from ._server import serving

pytestmark = pytest.mark.system

# By default, nginx replaces the Host header, so that it differs from the Origin.
LOCATION = """
location / {{
    proxy_pass http://127.0.0.1:{upstream};
    proxy_http_version 1.1;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $http_connection;
}}
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("nginx")


@pytest.fixture(scope="module")
def url(folder):
    app = "tests.actors.aio._protected_app:app"
    with (
        serving("workers", app, folder, TOKEN_FILE=str(write_token(folder))) as server,
        nginx(folder, LOCATION.format(upstream=server.client.base_url.port)) as port,
    ):
        yield f"http://127.0.0.1:{port}/admin"


def test_a_request_from_the_proxy_proves_nothing(url):
    def tree(**headers):
        return httpx2.get(f"{url}/tree.json", headers=headers, trust_env=False, timeout=30)

    assert "Journal:[redacted]#1" in tree().text
    assert KEY not in tree().text
    assert KEY in tree(Cookie="user=staff").text
    assert KEY in tree(Authorization=f"Bearer {TOKEN}").text
    assert tree(Cookie="user=banned").status_code == 401


@pytest.mark.parametrize("command", [["tree"], ["top", "--every", "0.1"]], ids=["tree", "top"])
def test_commands_present_the_token_and_report_redaction(url, folder, capsys, command):
    assert main([*command, url]) == 0
    output, errors = capsys.readouterr()
    assert KEY not in output
    assert "redacted. Pass a valid --admin-token-file" in errors
    assert main([*command, url, "--admin-token-file", str(folder / "admin-token")]) == 0
    output, errors = capsys.readouterr()
    assert (rf"no card for {KEY} \ud83d" in output, errors) == (True, "")


async def test_the_page_follows_the_login_and_signs_in_with_the_token(url, folder, chromium):
    async def shows(text, *, redacted):
        await tab.until(f"document.querySelector('#table')?.innerText.includes({text!r})")
        assert await tab.run("document.querySelector('#redacted').hidden") is not redacted
        assert (KEY not in await tab.run("document.documentElement.outerHTML")) is redacted

    async with open_tab(chromium) as tab:
        await tab.resize(1280, 800)
        await tab.go(f"{url}/")
        await tab.click(".line:has([title='/entities']) .twisty")
        await shows("Journal:[redacted]#1", redacted=True)
        await tab.click("[title$='Journal:[redacted]#1']")
        await tab.until("document.querySelector('#detail .state').textContent === 'idle'")
        await tab.run("document.cookie = 'user=staff'")
        await shows(f"Journal:{KEY}#1", redacted=False)
        await tab.run("document.cookie = 'user=banned'")
        await tab.until("document.querySelector('#lost').innerText.includes('HTTP 401')")
        await tab.run("document.cookie = 'user=guest'")
        await shows("Journal:[redacted]#1", redacted=True)

        await tab.click("#sign-in")
        await tab.type("wrong")
        await tab.press("Enter")
        await tab.until("document.querySelector('#order .error').textContent === 'Invalid admin token.'")
        await tab.type(TOKEN)
        await tab.press("Enter")
        await shows(f"Journal:{KEY}#1", redacted=False)
        await tab.click(f"[title$='{KEY}#1']")
        await tab.until("document.querySelector('#detail .orders').hidden === false")
        await tab.run("location.hash = '#/clerk'")
        await tab.until("document.querySelector('#detail .error')?.textContent.includes('no card')")
        await tab.click("#detail .orders button")
        await tab.click("#order button.restart")
        await tab.until("!document.querySelector('#order').open")
        assert [problem for problem in tab.problems if "401" not in problem] == []
    log = await trio.Path(folder / "access.log").read_text()
    assert "/admin/live.json" in log
    assert KEY not in log
    assert TOKEN not in log
