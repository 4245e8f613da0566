"""Run a dashboard and send HTTP requests to it."""

import json
from collections.abc import AsyncGenerator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import attrs

from actors import Child, System, one_for_one, open_system
from actors.page import GetAddress, LivePage, PageSettings, PageSources
from tests.transport.http._client import Reply, talk
from transport import HttpPage

TOKEN = "a-token-that-is-long-enough"


@attrs.frozen
class Served:
    """A running dashboard."""

    system: System
    address: tuple[str, int]

    @property
    def url(self) -> str:
        return "http://{}:{}".format(*self.address)

    async def get(self, path: str, token: str = TOKEN, **headers: str) -> Reply:
        """Send a GET request, by default as a client that has signed in."""
        lines = {"Host": "{}:{}".format(*self.address), **({"Tenure-Token": token} if token else {}), **headers}
        head = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
        return Reply.of(await talk(self, f"GET {path} HTTP/1.1\r\n{head}\r\n".encode()))

    async def json(self, path: str, token: str = TOKEN) -> dict[str, Any]:
        """Fetch and decode a JSON response."""
        reply = await self.get(path, token)
        assert reply.status == 200, reply
        found: dict[str, Any] = json.loads(reply.body)
        return found

    async def post(self, path: str, body: object, token: str = TOKEN, **headers: str) -> Reply:
        """Send an admin request."""
        data = json.dumps(body).encode()
        lines: Mapping[str, str] = {
            "Host": "localhost",
            "Authorization": f"Bearer {token}",
            "Content-Type": "application/json",
            "Content-Length": f"{len(data)}",
            **headers,
        }
        head = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
        return Reply.of(await talk(self, f"POST {path} HTTP/1.1\r\n{head}\r\n".encode() + data))


def write_token(folder: Path) -> Path:
    """Write the admin token file and return its path."""
    file = folder / "admin-token"
    file.write_text(TOKEN)
    file.chmod(0o600)
    return file


async def settings_with_token(system: System) -> PageSettings:
    """Return the settings of a dashboard that accepts `TOKEN`."""
    return PageSettings(admin_token_file=write_token(Path(await system.enter(TemporaryDirectory()))))


@asynccontextmanager
async def served(
    settings: PageSettings | None = None,
    sources: PageSources | None = None,
    pages: Mapping[str, HttpPage] | None = None,
) -> AsyncGenerator[Served]:
    """Run a system with a dashboard on the real clock. Without `settings`, it accepts `TOKEN`."""
    async with open_system(name="shop", shutdown_within=5) as system:
        settings = settings or await settings_with_token(system)
        await system.supervise(one_for_one(), Child(LivePage, settings, sources, pages, name="page"), name="web")
        yield Served(system, await system.find("/web/page", LivePage).ask(GetAddress()))
        system.stop()
