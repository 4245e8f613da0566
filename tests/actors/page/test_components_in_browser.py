"""Two workers on each kind of store, and the Channels, Tubes and Nodes tabs, in headless Chromium."""

import signal

import pytest

from actors import Child, one_for_one
from actors.mq import open_channels
from actors.node import Node, NodeActor, NodeSettings
from actors.tubes import GetAddresses, TubeClient, TubeServer
from tests import _subprocess
from tests.leases._etcd import EtcdServer

from ._served import served
from ._shop import Shop, fail, standalone
from .test_browser import fast_updates, open_dashboard  # noqa: F401 (a fixture)
from .test_jobs_in_browser import confirm, fast_polls, lists, press, shows  # noqa: F401 (a fixture)
from .test_panels import LocalTubes

pytestmark = [pytest.mark.system, pytest.mark.actor_system(unread_failures=ValueError)]


@pytest.fixture(params=["sqlite", "etcd"])
def store(request, tmp_path):
    if request.param == "sqlite":
        yield f"sqlite:{tmp_path}/shop.db"
    else:
        with EtcdServer() as server:
            yield server.url()


async def has_row(tab, cells):
    """Wait until a table has a row with these texts, by the titles of their columns."""
    row = "Object.fromEntries([...row.cells].map((cell) => [cell.dataset.title, cell.textContent]))"
    rows = f"[...document.querySelectorAll('.plain tbody tr')].map((row) => {row})"
    await tab.until(f"{rows}.some((row) => Object.entries({cells!r}).every(([title, text]) => row[title] === text))")


async def test_the_jobs_tab_covers_two_workers(chromium, store):
    shop, command = Shop(url=store), ("-m", "actors.cli", "run", "tests.actors.page._shop_worker:app")
    async with standalone(shop) as page, open_dashboard(chromium, page) as tab:
        with _subprocess.Child(*command, env=_subprocess.environment() | {"STORE": store}) as other:
            await has_row(tab, {"Job": "charge", "Processes": "2"})
            if store.startswith("sqlite:"):  # Only the job table lists its workers.
                await shows(tab, "#worker-list", f":{other.process.pid}")
            await fail(shop, page, "visa", "amex")
            await shop.export.enqueue()
            await has_row(tab, {"Job": "charge", "Failed": "2"})
            await has_row(tab, {"Job": "export", "State": "not served", "Waiting": "1"})
            other.signal(signal.SIGTERM)
            await has_row(tab, {"Job": "charge", "Processes": "1"})
        shop.is_fixed = True
        await press(tab, "#job-states [data-state=failed]")
        await lists(tab, 2)
        await press(tab, "#retry-all")
        await confirm(tab)
        await shows(tab, "#no-jobs", "No failed jobs.")


async def test_the_channels_tab_follows_a_backlog(chromium, store, monkeypatch):
    monkeypatch.setattr("actors.page._panels.CHANNEL_POLL_INTERVAL", 0.2)
    async with (
        served() as page,
        open_channels(store, system=page.system) as kv,
        kv.producer("mail") as mail,
        open_dashboard(chromium, page, "#channels") as tab,
    ):
        await has_row(tab, {"Channel": "mail", "Waiting": "0", "Producers": "1", "Consumers": "0"})
        await mail.put("letter")
        await has_row(tab, {"Channel": "mail", "Waiting": "1"})


async def test_the_tubes_tab_follows_a_job(chromium):
    async with served() as page:
        await page.system.supervise(one_for_one(), Child(LocalTubes, name="tubes"))
        (address,) = await page.system.find("/tubes", TubeServer).ask(GetAddresses())
        async with await TubeClient.connect(address) as client, open_dashboard(chromium, page, "#tubes") as tab:
            await client.put(b"letter")
            await has_row(tab, {"Tube": "default", "Ready": "1", "Reserved": "0"})
            await client.reserve()
            await has_row(tab, {"Tube": "default", "Ready": "0", "Reserved": "1"})


async def test_the_nodes_tab_follows_a_peer(chromium, tmp_path):
    address = f"unix:{tmp_path}/s"
    here, there = Node(NodeSettings("here", listen=[address])), Node(NodeSettings("there", seeds=[address]))
    async with served() as page:
        await page.system.supervise(one_for_one(), Child(NodeActor, here, name="node"))
        async with open_dashboard(chromium, page, "#nodes") as tab:
            await shows(tab, "#tables h2", "0 peers")
            async with served() as other:
                await other.system.supervise(one_for_one(), Child(NodeActor, there, name="node"))
                await has_row(tab, {"Peer": "there", "Link": "up"})
            await tab.until("!document.querySelector('#tables td[data-state=up]')")
