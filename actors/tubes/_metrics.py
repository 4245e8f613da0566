"""Metrics for Prometheus about a tube server. Needs the extra `metrics`."""

from __future__ import annotations

import logging
from math import inf
from typing import TYPE_CHECKING, Final, TypeAlias, final

import trio

from lifecycle._metrics._collector import Collector
from lifecycle._metrics._label_limit import MAX_NAMES, REST
from lifecycle._metrics._metric import NAMES, Metric

from ._client import TubeClient
from ._errors import TubesError, TubeSettingsInvalid

if TYPE_CHECKING:
    from collections.abc import Iterator

    from lifecycle._metrics._collector import Sample

Figures: TypeAlias = "dict[str, int | str]"

_log = logging.getLogger("tenure.tubes")

LARGEST: Final = 1 << 24
"""Bytes of one reply: the names of 80,000 tubes, each as long as it can be."""

PATIENCE: Final = 5.0
"""Seconds that the server has for an answer."""

STATES: Final = ("ready", "reserved", "delayed", "buried")
COMMANDS: Final = (
    "put", "peek", "peek-ready", "peek-delayed", "peek-buried", "reserve", "reserve-with-timeout", "delete", "release",
    "use", "watch", "ignore", "bury", "kick", "touch", "stats", "stats-job", "stats-tube", "list-tubes",
    "list-tube-used", "list-tubes-watched", "pause-tube",
)  # fmt: skip
"""Those that a server counts."""

_SERVER: Final = {"server": NAMES}
_TUBE: Final = {**_SERVER, "tube": NAMES}
_CLIENTS: Final = {"producer": "current-producers", "worker": "current-workers", "waiting": "current-waiting"}

METRICS: Final = (
    Metric("tenure_tubes_up", "gauge", "1 if the server has answered the last time.", _SERVER),
    Metric("tenure_tubes_jobs", "gauge", "Jobs that are there.", {**_TUBE, "state": STATES}),
    Metric("tenure_tubes_put_jobs", "counter", "Jobs that were put.", _TUBE),
    Metric("tenure_tubes_expired_reservations", "counter", "Jobs that a worker has held for too long.", _SERVER),
    Metric("tenure_tubes_commands", "counter", "Commands of clients.", {**_SERVER, "command": COMMANDS}),
    Metric("tenure_tubes_connections", "gauge", "Connections that are open, with that of the metrics.", _SERVER),
    Metric("tenure_tubes_opened_connections", "counter", "Connections that were opened.", _SERVER),
    Metric(
        "tenure_tubes_clients", "gauge", "What clients do; one may do several.", {**_SERVER, "role": tuple(_CLIENTS)}
    ),
    Metric("tenure_tubes_log_records", "counter", "Records that were written to the log.", _SERVER),
    Metric("tenure_tubes_log_moved_records", "counter", "Those that only made an old file superfluous.", _SERVER),
)
"""Every metric there is."""


@final
class TubeMetrics(Collector):
    """The numbers of a tube server as metrics: one in this process or elsewhere, or any other beanstalkd.

    `server` is an address, as `GetAddresses` tells it: `127.0.0.1:11300`, or `unix:PATH`. While `run` runs, the server
    is asked every few seconds, over a connection of its own. No more than 200 tubes have labels of their own, the
    oldest; all others are *other*. A server that does not answer has no number but `tenure_tubes_up`, which is 0.

    Make it in the thread that runs it; to be read in any. Counters never go down, also if the server is started again.

    Registers itself nowhere: `page` is its own, `registry.register(metrics)` gives it to a registry. Raises
    `MetricsUnavailable` where prometheus-client is not installed, and `TubeSettingsInvalid`.
    """

    def __init__(self, server: str) -> None:
        super().__init__(METRICS)
        host, _, port = server.rpartition(":")
        if not (host and (port.isdigit() or host == "unix")):
            raise TubeSettingsInvalid((f"a server is 127.0.0.1:11300 or unix:/run/tubes, not {server!r}",))
        self._server = server
        self._figures: Figures | None = None
        """Of the server as a whole; None if it has not answered the last time."""
        self._tubes: dict[str, Figures] = {}

    async def run(self, every: float = 5.0) -> None:
        """Ask the server each `every` seconds, until cancelled. One that does not answer within 5 seconds is down.
        Raises `TubeSettingsInvalid` for what is no such number."""
        if not 0 < every < inf:
            raise TubeSettingsInvalid((f"every is a number of seconds above 0, not {every!r}",))
        is_first = True
        while True:
            try:
                with trio.fail_after(PATIENCE):
                    client = await TubeClient.connect(self._server, largest=LARGEST)
                async with client:
                    while True:
                        with trio.fail_after(PATIENCE):
                            names = (await client.list_tubes())[:MAX_NAMES]
                            self._tubes = await client.stats_tubes(names)
                            self._figures = await client.stats()
                        await trio.sleep(every)
            except (OSError, trio.BrokenResourceError, trio.TooSlowError, TubesError, ValueError) as error:
                if is_first or self._figures is not None:  # once per outage
                    _log.warning("Cannot read metrics from the tube server at %s: %r. Retrying.", self._server, error)
                is_first, self._figures = False, None
            await trio.sleep(every)

    def samples_(self) -> Iterator[Sample]:
        label, server = (self._server,), self._figures
        yield "tenure_tubes_up", label, server is not None
        if server is None:
            return
        yield "tenure_tubes_expired_reservations", label, _number(server, "job-timeouts")
        for command in COMMANDS:
            yield "tenure_tubes_commands", (*label, command), _number(server, f"cmd-{command}")
        yield "tenure_tubes_connections", label, _number(server, "current-connections")
        yield "tenure_tubes_opened_connections", label, _number(server, "total-connections")
        for role, figure in _CLIENTS.items():
            yield "tenure_tubes_clients", (*label, role), _number(server, figure)
        yield "tenure_tubes_log_records", label, _number(server, "binlog-records-written")
        yield "tenure_tubes_log_moved_records", label, _number(server, "binlog-records-migrated")
        for name, figure, labels in (
            ("tenure_tubes_put_jobs", "total-jobs", ()),
            *(("tenure_tubes_jobs", f"current-jobs-{state}", (state,)) for state in STATES),
        ):
            rest = _number(server, figure)
            for tube, figures in self._tubes.items():
                number = _number(figures, figure)
                rest -= number
                yield name, (*label, tube, *labels), number
            if len(self._tubes) >= MAX_NAMES:
                yield name, (*label, REST, *labels), max(0, rest)  # the server was not asked for all at one moment


def _number(figures: Figures, name: str) -> int:
    """A figure; 0 where this server has none."""
    value = figures.get(name)
    return value if isinstance(value, int) else 0
