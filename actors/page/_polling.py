"""`/live.json`: the live view, which a browser polls.

A WebSocket would bypass an application's HTTP middleware, and a browser cannot add the token's header to one. With
polling, each update is authorized on its own, so a revoked login ends the view at once.
"""

from collections.abc import Callable
from typing import Annotated, Final, final

import attrs
import msgspec
import trio

from lifecycle._util._struct import Struct
lazy from transport import HttpRequest, HttpResponse

from ._answers import json_answer, text_answer
from ._view import ViewerState, ViewRequest
lazy from ._presenter import Presenter
lazy from ._sampler import TreeSampler

VIEWER_TIMEOUT: Final = 5.0
"""Seconds without a request after which a viewer is forgotten."""


class Poll(Struct, frozen=True, forbid_unknown_fields=True):
    """The `Tenure-View` header. It can contain entity keys, which a URL would leave in access logs."""

    viewer: Annotated[str, msgspec.Meta(max_length=64)]
    """An ID that the browser chooses. It grants nothing."""
    seq: int = 1
    """The sequence number for this update. The browser never repeats one, since other processes may remember it."""
    seen: int = 0
    """The sequence number of the last update received, or 0 to start over."""
    wish: ViewRequest = ViewRequest()


_decode = msgspec.json.Decoder(Poll).decode


@attrs.define
class _Viewer:
    view: ViewerState
    expires_at: float = 0.0
    sent: int = 0


@final
class PollingViewers:
    """The viewers with one level of access. Each level has its own limit, so anonymous clients lock nobody else out."""

    def __init__(
        self, sampler: TreeSampler, presenter: Presenter, new_view: Callable[[Presenter], ViewerState], limit: int
    ) -> None:
        self._sampler = sampler
        self._presenter = presenter
        self._new_view = new_view
        self._limit = limit
        self._viewers: dict[str, _Viewer] = {}
        self._arrived = trio.Event()

    async def run(self) -> None:
        """Keep the sampler at its full rate while there are viewers, and forget idle ones. Runs until cancelled."""
        while True:
            await self._arrived.wait()
            with self._sampler.viewing():
                while self._viewers:
                    await trio.sleep_until(min(viewer.expires_at for viewer in self._viewers.values()))
                    now = trio.current_time()
                    self._viewers = {key: viewer for key, viewer in self._viewers.items() if viewer.expires_at > now}
            self._arrived = trio.Event()

    async def answer(self, request: HttpRequest) -> HttpResponse:
        """Return the viewer's next update, or `{}` if its last one did not come from this process."""
        try:
            poll = _decode(request.header(b"tenure-view") or b"")
        except (msgspec.MsgspecError, UnicodeError) as exc:
            return text_answer(400, f'Invalid Tenure-View header, expected {{"viewer": "any ID"}}: {exc}')
        viewer = self._viewers.get(poll.viewer)
        if poll.seen == 0:
            if viewer is None and len(self._viewers) >= self._limit:
                return text_answer(429, f"Viewer limit reached ({self._limit})")
            viewer = self._viewers[poll.viewer] = _Viewer(self._new_view(self._presenter))
            self._arrived.set()
        elif viewer is None or viewer.sent != poll.seen:
            return json_answer({}, self._presenter)
        viewer.expires_at = trio.current_time() + VIEWER_TIMEOUT
        viewer.sent = poll.seq
        viewer.view.set_request(poll.wish)
        return json_answer({"seq": poll.seq, **await viewer.view.update()}, self._presenter)
