"""Run `tenure run --page` on an app with one failed job. The cookie `user` stands in for a login."""

from contextlib import contextmanager

import httpx2

from tests._polling import wait_for
from tests._ports import free_port
from tests._subprocess import Child, environment

SECRET = "card-4242"
STAFF = {"Cookie": "user=staff"}

SOURCE = """
import asyncio, json, trio
from actors.aio import AdminApp
from actors.app import App

def is_staff(scope):
    return dict(scope["headers"]).get(b"cookie") == b"user=staff"

async def on_asyncio(scope):
    await asyncio.sleep(0.001)
    return is_staff(scope)

async def on_trio(scope):
    await trio.sleep(0.001)
    return is_staff(scope)

async def hangs(scope):
    print("waiting", flush=True)
    await asyncio.Event().wait()

def prints(scope):
    print(json.dumps(dict(scope), default=bytes.decode), flush=True)

app = App("shop", "embedded:", admin={admin})
app.admin  # as when the module also mounts it

@app.job(retries=0)
async def charge(card: str) -> None:
    raise ValueError("declined " + card)

@app.actor
async def seed(inbox) -> None:
    await charge.enqueue("{secret}")
    async for _ in inbox:
        pass
"""


def client_of(url):
    return httpx2.Client(base_url=url, trust_env=False, timeout=30)


def wait_until_ready(child, client):
    def is_ready():
        assert child.process.poll() is None, child.finish()
        try:
            return client.get("/readyz").status_code == 200
        except httpx2.TransportError:
            return False

    wait_for(is_ready)


@contextmanager
def worker(folder, admin, *options, **variables):
    """Yield the process and a client of its dashboard. `admin` is the source of that argument."""
    (folder / "shop.py").write_text(SOURCE.format(admin=admin, secret=SECRET))
    port = free_port()
    command = "-m", "actors.cli", "run", "shop:app", "--page", str(port), *options
    with (
        Child(*command, cwd=folder, env=environment() | variables) as child,
        client_of(f"http://127.0.0.1:{port}") as client,
    ):
        wait_until_ready(child, client)
        wait_for(lambda: any("declined" in line for line in child.errors))
        yield child, client
