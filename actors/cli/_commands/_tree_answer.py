"""The part of `tenure tree --pid` that runs in the inspected process. It answers as a dashboard would."""

from functools import partial
from typing import Any
from urllib.parse import urlencode

import msgspec

from actors._model.core._system import System
from actors._program._live_systems import read_systems
from actors.page._api import JsonApi
from actors.page._presenter import Presenter
from actors.page._tree_index import TreeIndex
from transport import HttpRequest, HttpResponse


class Query(msgspec.Struct, frozen=True):
    """The options of the command."""

    actor: str | None
    under: str
    filter: str
    limit: int
    stacks: int
    """The most busy actors to describe."""


class SystemAnswer(msgspec.Struct, frozen=True):
    """The bodies of the dashboard's responses for one system, or the text of its refusal."""

    found: str = ""
    busy: tuple[str, ...] = ()
    has_more: bool = False
    refusal: str | None = None


def answer(query: bytes) -> bytes:
    """Return one line of JSON for a `Query` in JSON: a `LoopReading` of `SystemAnswer` for each event loop."""
    return msgspec.json.encode({"loops": read_systems(partial(_read, msgspec.json.decode(query, type=Query)))})


async def _read(query: Query, system: System) -> SystemAnswer:
    presenter = Presenter(system)  # Whoever may attach can read all of the memory, so nothing is redacted.
    api = JsonApi(system, TreeIndex(system), lambda _: presenter)

    async def tree(sort: str, limit: int) -> HttpResponse:
        return await api.tree(_request(sort=sort, limit=limit, under=query.under or "/", filter=query.filter))

    found = await (tree("path", query.limit) if query.actor is None else api.actor(_request(path=query.actor)))
    if found.status != 200:
        return SystemAnswer(refusal=found.body.decode().strip())
    oldest = await tree("age", query.stacks + 1) if query.stacks else None
    rows: list[dict[str, Any]]
    rows = msgspec.json.decode(oldest.body)["actors"] if oldest is not None and oldest.status == 200 else []
    paths = [row["path"] for row in rows if row["message"]]
    details = [await api.actor(_request(path=path)) for path in paths[: query.stacks]]
    busy = tuple(each.body.decode() for each in details if each.status == 200)  # The others have stopped.
    return SystemAnswer(found.body.decode(), busy, has_more=len(paths) > query.stacks)


def _request(**query: object) -> HttpRequest:
    return HttpRequest("GET", "/", (), b"", urlencode(query))
