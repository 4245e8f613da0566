"""Liveness, readiness and drain endpoints."""

import os
from collections.abc import Mapping
from typing import final

lazy from lifecycle import ServiceLifecycle

from ._request import json_body
from ._server import HttpServer
from ._settings import HttpSettings
lazy from ._routes import HttpPage


@final
class ProbeHandlers:
    """The probe handlers of one service, for use with any `HttpServer`."""

    def __init__(self, lifecycle: ServiceLifecycle) -> None:
        self._lifecycle = lifecycle

    @property
    def pages(self) -> dict[str, HttpPage]:
        """The GET handlers, by path."""
        return {"/livez": self._livez, "/readyz": self._readyz}

    @property
    def actions(self) -> dict[str, HttpPage]:
        """The POST handlers, by path. They require the admin token."""
        return {"/drainz": self._drainz}

    def _livez(self) -> tuple[int, str, bytes]:
        return self._response(200, "live") if self._lifecycle.is_live else self._response(503, "not live")

    def _readyz(self) -> tuple[int, str, bytes]:
        return self._response(200, "ready") if self._lifecycle.is_ready else self._response(503, "not ready")

    def _drainz(self) -> tuple[int, str, bytes]:
        self._lifecycle.shutdown_after_delay_("pre_stop")
        return self._response(200, "shutdown requested")

    def _response(self, status: int, what: str) -> tuple[int, str, bytes]:
        return status, "application/json", json_body(status=what, state=self._lifecycle.state)


@final
class ProbeServer(HttpServer):
    """An HTTP server for a service's health checks. Pass it to `ServiceLifecycle.start`.

    `GET /livez` and `GET /readyz` return 200 or 503. `POST /drainz` requires the admin token and requests a shutdown
    with reason "pre_stop". Each body is JSON: `{"status": ..., "state": ...}`. `pages` adds GET handlers, such as
    metrics. The server keeps responding while the service drains.

    HEAD and OPTIONS get the same status as GET, so HAProxy needs only `option httpchk /readyz`.
    """

    def __init__(
        self,
        lifecycle: ServiceLifecycle,
        settings: HttpSettings | None = None,
        *,
        admin_token_file: str | os.PathLike[str] | None = None,
        pages: Mapping[str, HttpPage] | None = None,
        name: str = "probe-server",
    ) -> None:
        probes = ProbeHandlers(lifecycle)
        super().__init__(
            settings,
            pages={**(pages or {}), **probes.pages},
            actions=probes.actions,
            admin_token_file=admin_token_file,
            name=name,
        )

    @staticmethod
    def handlers_(lifecycle: ServiceLifecycle) -> ProbeHandlers:
        """Return the probe handlers, for serving them on another server such as the dashboard."""
        return ProbeHandlers(lifecycle)
