"""The routes that list failing entities, show one, and run its failing deliveries now.

They call the blocking functions of `tenure entities` in a thread, and import them late, because a dashboard without
entities does not import that package.

The routes have the same access rules as those for jobs, and cannot read an `embedded:` store.

If a listed key is escaped or truncated, its row has the key's bytes in `hex`, which the other routes accept.
"""

import json
import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final, final
from urllib.parse import parse_qsl, unquote

import trio

from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct
lazy from actors._model.core._system import System
lazy from actors.entities._admin._inspect import NoSuchEntity, list_entities, show_entity
lazy from actors.entities._admin._repair import redrive
lazy from actors.entities._admin._session import AdminError, Selection
lazy from transport import HttpRequest, HttpResponse

from ._answers import STORE_TIMEOUT, Refused, decode_body, store_answer
from ._api import FORMAT
from ._discovery import components
from ._job_rows import entity_row, job_row
from ._text import MAX_TEXT, WHOLE_TEXT
lazy from ._jobs import JobsPanel
lazy from ._presenter import Presenter

MAX_FAILING: Final = 100
MAX_PER_SECTION: Final = 20
MAX_STATE_LINES: Final = 200
MAX_PER_WHOLE_SECTION: Final = 1000
"""A request for the `whole` entity has this limit, and none on its state or texts."""
_SECTIONS: Final = ("reminders", "pending", "dead_letters")

_log = get_logger("tenure.page")


class EntityName(Struct, frozen=True, forbid_unknown_fields=True):
    """The JSON body of a redrive. `hex` replaces `key`; see `entity_row`."""

    type: str
    key: str
    hex: str | None = None


@final
class EntitiesApi:
    """HTTP handlers for stored entities. The server has authorized a request before it calls one of `actions`."""

    def __init__(self, system: System, jobs: JobsPanel, presenter_for: Callable[[HttpRequest], Presenter]) -> None:
        self._system = system
        self._jobs = jobs
        self._presenter_for = presenter_for
        self._threads = {False: trio.CapacityLimiter(2), True: trio.CapacityLimiter(1)}
        """Limits the load on the store. Anonymous clients have their own thread, so that they delay nobody else."""
        self.views: dict[str, Callable[[HttpRequest], Awaitable[HttpResponse]]] = {
            "/entities/failing.json": partial(self._answer, self._failing, "Cannot read the entities"),
            "/entities/entity.json": partial(self._answer, self._entity, "Cannot read the entity"),
        }
        self.actions: dict[str, Callable[[HttpRequest], Awaitable[HttpResponse]]] = {
            "/entities/redrive": partial(self._answer, self._redrive, "The redrive may have failed; repeat it")
        }

    async def _answer(
        self, route: Callable[[HttpRequest, Presenter], Awaitable[object]], failure: str, request: HttpRequest
    ) -> HttpResponse:
        presenter = self._presenter_for(request)
        return await store_answer(partial(route, request, presenter), presenter, failure)

    async def _in_thread[T](self, presenter: Presenter, call: Callable[[], T]) -> T:
        # An abandoned thread keeps its place in the limiter until the store's own timeout ends it.
        return await trio.to_thread.run_sync(call, limiter=self._threads[presenter.redacted], abandon_on_cancel=True)

    def _stores(self) -> dict[str, list[str]]:
        """Return the entity types of this process by the URL of their store, except for stores in memory."""
        found: dict[str, list[str]] = {}
        for store in components(self._system, "entities"):
            if store.url is not None:
                found.setdefault(store.url, []).extend(store.types)
        return found

    async def _failing(self, _: HttpRequest, presenter: Presenter) -> object:
        """`GET /entities/failing.json`"""
        found: list[dict[str, Any]] = []
        for url in (stores := self._stores()):
            found += await self._in_thread(presenter, partial(_list_failing, url))
        rows = [
            {name: each[name] for name in ("retrying", "dead_letters", "error")}
            | entity_row(each["type"], each["key"], redacted=presenter.redacted)
            for each in found[:MAX_FAILING]
        ]
        page = {"entities": rows, "has_more": len(found) > MAX_FAILING, "is_readable": bool(stores)}
        return presenter.present({"format": FORMAT, **page})

    async def _entity(self, request: HttpRequest, presenter: Presenter) -> object:
        """`GET /entities/entity.json?type=Order&key=17`. See `_candidates` for a request without `type`."""
        if presenter.redacted:  # Any other response would confirm a guessed key.
            raise Refused(403, "Sign in to see an entity.")
        query = dict(parse_qsl(request.query))
        name, found = EntityName(query.get("type", ""), query.get("key", ""), query.get("hex")), list[object]()
        is_whole = "whole" in query
        for url, types in (stores := self._stores()).items():
            for each in dict.fromkeys(_candidates(name, types)):
                if details := await self._in_thread(presenter, partial(_show, url, _selection(each), is_whole)):
                    monitor, ids = self._jobs.monitor, [id for _, id in details["jobs"]]
                    jobs = await monitor.browser().summaries(ids) if monitor is not None and ids else ()
                    rows = [job_row(job, redacted=False) | {"arguments": None} for job in jobs]
                    found.append(details | entity_row(each.type, details["key"], redacted=False) | {"jobs": rows})
        page = {"format": FORMAT, "entities": found, "is_readable": bool(stores)}
        return presenter.present(page, WHOLE_TEXT if is_whole else MAX_TEXT)

    async def _redrive(self, request: HttpRequest, presenter: Presenter) -> object:
        """`POST /entities/redrive` with an `EntityName`"""
        name = decode_body(request.body, EntityName, '{"type": "Order", "key": "17"}')
        selection, count = _selection(name), 0
        _log.warning("%s: redrive of %r %r requested through the dashboard", self._system.name, name.type, name.key)
        for url in self._stores():
            count += sum((await self._in_thread(presenter, partial(redrive, url, selection))).values())
        if not count:
            raise Refused(404, "This entity has no failing reminders or messages.")
        return {"count": count}


def _candidates(name: EntityName, types: list[str]) -> Iterator[EntityName]:
    """Yield the entities that a search can mean: by a key, by `Type:key`, or by an actor's name or path in the tree."""
    if name.type:
        yield name
        return
    actor = re.fullmatch(r"(?:/.*/)?([^/:]+):([^/#]+)(?:#[0-9]+)?", name.key)
    for kind in types:
        yield EntityName(kind, name.key, name.hex)
        if key := name.key.removeprefix(f"{kind}:"):
            yield EntityName(kind, key, name.hex)
        if actor and unquote(actor[1]) == kind:
            yield EntityName(kind, unquote(actor[2]))


def _selection(name: EntityName) -> Selection:
    try:
        key = bytes.fromhex(name.hex).decode(errors="surrogatepass") if name.hex else name.key
        return Selection.of(name.type, key)
    except (AdminError, ValueError) as error:
        raise Refused(400, f"Invalid entity: {error}") from None


def _list_failing(url: str) -> list[dict[str, Any]]:
    return [*list_entities(url, Selection(), failing=True, limit=MAX_FAILING + 1, timeout=STORE_TIMEOUT)]


def _show(url: str, entity: Selection, is_whole: bool) -> dict[str, Any] | None:
    """Describe an entity, with its data as text. `is_long` says whether there is more to see with `is_whole`."""
    with suppress(NoSuchEntity):
        details = show_entity(url, entity, MAX_PER_WHOLE_SECTION if is_whole else MAX_PER_SECTION, STORE_TIMEOUT)
        messages = [each for name in _SECTIONS for each in details[name]]
        for each in messages:
            each["message"] = json.dumps(each["message"], ensure_ascii=False)
        lines = json.dumps(details["state"], indent=2, ensure_ascii=False).split("\n")
        texts = [*lines, *(str(each.get(field)) for each in messages for field in ("message", "error"))]
        is_long = (
            len(lines) > MAX_STATE_LINES
            or any(len(text) > MAX_TEXT for text in texts)
            or any(details["counts"][name] > MAX_PER_SECTION for name in (*_SECTIONS, "jobs"))
        )
        if len(lines) > MAX_STATE_LINES and not is_whole:
            lines[MAX_STATE_LINES:] = [f"... and {len(lines) - MAX_STATE_LINES:,} more"]
        return details | {"state": lines, "is_long": is_long}
    return None
