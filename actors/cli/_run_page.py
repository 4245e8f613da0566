"""The live page beside a topology that `tenure run` runs, with its metrics."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from actors import Child, StartFailed, one_for_one
from actors.page import GetAddress, LivePage, PageSettings, PageSources
from lifecycle import DiagnosticsSampler, MetricsUnavailable, RuntimeMetrics, ServiceLifecycle, metrics_page
from transport import HttpSettings, HttpSettingsInvalid
from transport.link import TcpAddress

from ._help import Refused

if TYPE_CHECKING:
    from pathlib import Path

    from actors import System
    from transport import HttpPage

NAME = "live-page"
"""Of the actor: one that no topology takes by chance."""


class PageRefused(Refused):
    """There can be no page at that place."""


def page_settings(place: str, admin_token_file: Path | None) -> PageSettings:
    """Of PORT or HOST:PORT. Raises `PageRefused`."""
    host, _, port = place.rpartition(":")
    try:
        found = HttpSettings.at(f"{host or '127.0.0.1'}:{port}")
    except HttpSettingsInvalid as error:
        raise PageRefused(f"--page {place}: write PORT, or an IP address and a port, as in 127.0.0.1:9100") from error
    return PageSettings(host=found.host, port=found.port, admin_token_file=admin_token_file)


async def open_page(system: System, settings: PageSettings) -> ServiceLifecycle:
    """Serve the dashboard until the system stops, and print its URL. Raises `PageRefused`.

    Returns the service behind the probes, which is not ready yet.
    """
    service = ServiceLifecycle()
    await service.start(system.service)
    page = Child(LivePage, settings, PageSources(service=service), _metrics(system), name=NAME)
    try:
        await system.supervise(one_for_one(), page)
    except StartFailed as error:
        raise PageRefused(str(error.cause)) from error
    host, port = await system.find(f"/{NAME}", LivePage).ask(GetAddress())
    print(f"tenure run: the live page is at http://{TcpAddress(host, port)}", file=sys.stderr, flush=True)
    return service


def _metrics(system: System) -> dict[str, HttpPage]:
    """Those of the runtime and of the actors, where prometheus-client is installed."""
    from actors import ActorMetrics

    sampler = DiagnosticsSampler(system.service)
    try:
        page = metrics_page(RuntimeMetrics(sampler.sample), ActorMetrics(system))
    except MetricsUnavailable:
        return {}
    system.service.group.spawn_cancellable(sampler.run, name="metrics")
    return {"/metrics": page}
