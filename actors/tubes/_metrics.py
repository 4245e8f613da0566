"""Prometheus metrics for a tube server. Requires the `metrics` extra."""

from collections.abc import Iterator
from datetime import timedelta
from math import inf
from typing import Final, final

import trio

from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._label_limit import MAX_NAMES, REST
from lifecycle._metrics._metric import NAMES, Metric
from lifecycle._util._address import split_host_port
from lifecycle._util._durations import to_seconds
from lifecycle._util._logs import get_logger
from lifecycle._util._parse import normalize_url
from lifecycle._util._recovery_log import RecoveryLog

from ._client import TubeClient
from ._errors import TubesError, TubeSettingsInvalid
from ._frontend._connection_counters import COUNTED

type StatsReply = dict[str, int | str]

_log = get_logger("tenure.tubes")

MAX_REPLY_SIZE: Final = 1 << 24
"""Maximum reply size in bytes, enough for 80,000 tube names of maximum length."""

POLL_TIMEOUT: Final = 5.0
"""Timeout in seconds for connecting and for each poll."""

STATES: Final = ("ready", "reserved", "delayed", "buried")
COMMANDS: Final = tuple(name.removeprefix("cmd-") for name in COUNTED)
"""The commands that have a counter in `stats`."""

_SERVER: Final = {"server": NAMES}
_TUBE: Final = {**_SERVER, "tube": NAMES}
_CLIENTS: Final = {"producer": "current-producers", "worker": "current-workers", "waiting": "current-waiting"}

METRICS: Final = (
    Metric("tenure_tubes_up", "gauge", "1 if the last poll of the server succeeded, otherwise 0.", _SERVER),
    Metric("tenure_tubes_jobs", "gauge", "Current jobs by tube and state.", {**_TUBE, "state": STATES}),
    Metric("tenure_tubes_put_jobs", "counter", "Jobs accepted by put.", _TUBE),
    Metric("tenure_tubes_expired_reservations", "counter", "Reservations that exceeded their time to run.", _SERVER),
    Metric("tenure_tubes_commands", "counter", "Commands received.", {**_SERVER, "command": COMMANDS}),
    Metric("tenure_tubes_connections", "gauge", "Open connections, including the metrics collector's.", _SERVER),
    Metric("tenure_tubes_opened_connections", "counter", "Connections accepted.", _SERVER),
    Metric(
        "tenure_tubes_clients",
        "gauge",
        "Connected clients by role; roles can overlap.",
        {**_SERVER, "role": tuple(_CLIENTS)},
    ),
    Metric("tenure_tubes_log_records", "counter", "Records written to the write-ahead log.", _SERVER),
    Metric("tenure_tubes_log_moved_records", "counter", "Log records rewritten by compaction.", _SERVER),
)
"""The definitions of all tube metrics."""


@final
class TubeMetrics(Collector):
    """A Prometheus collector that polls a tube server or beanstalkd over its own connection.

    `server` is `HOST:PORT` or `unix:PATH`, as returned by `GetAddresses`. Start `run` to poll it. The 200 oldest tubes
    get their own label values, and the rest are summed as `other`. While the server is down, the only sample is
    `tenure_tubes_up`, which is 0. Counters never decrease, even if the server restarts.

    Create the collector in the thread that calls `run`; any thread may scrape it. It is not registered automatically:
    serve its HTTP handler `page`, or call `registry.register(metrics)`.

    Raises:
        MetricsUnavailable: prometheus-client is not installed.
        TubeSettingsInvalid: `server` is not a valid address.
    """

    def __init__(self, server: str) -> None:
        super().__init__(METRICS)
        host, _ = split_host_port(server) or ("", 0)
        if not (host or normalize_url(server).startswith("unix:")):
            raise TubeSettingsInvalid((f"server must be 'HOST:PORT' or 'unix:PATH' (got {server!r})",))
        self._server = server
        self._stats: StatsReply | None = None
        """The last `stats` reply, or None if the last poll failed."""
        self._tubes: dict[str, StatsReply] = {}

    async def run(self, every: float | timedelta = 5.0) -> None:
        """Poll the server at intervals of `every` seconds until cancelled.

        A server that does not reply within 5 seconds counts as down. Raises `TubeSettingsInvalid` unless `every` is
        positive and finite.
        """
        every = to_seconds(every)
        if not 0 < every < inf:
            raise TubeSettingsInvalid((f"every must be a positive, finite number of seconds (got {every!r})",))
        recovery = RecoveryLog(_log)
        while True:
            try:
                with trio.fail_after(POLL_TIMEOUT):
                    client = await TubeClient.connect(self._server, largest=MAX_REPLY_SIZE)
                async with client:
                    while True:
                        with trio.fail_after(POLL_TIMEOUT):
                            names = (await client.list_tubes())[:MAX_NAMES]
                            self._tubes = await client.stats_tubes(names)
                            self._stats = await client.stats()
                        recovery.succeeded("poll", "Can read metrics from the tube server at %s again", self._server)
                        await trio.sleep(every)
            except (OSError, trio.BrokenResourceError, trio.TooSlowError, TubesError, ValueError) as error:
                if "poll" not in recovery:  # once per outage
                    _log.warning("Cannot read metrics from the tube server at %s: %r. Retrying.", self._server, error)
                recovery.failed("poll")
                self._stats = None
            await trio.sleep(every)

    def samples_(self) -> Iterator[Sample]:
        label, server = (self._server,), self._stats
        yield "tenure_tubes_up", label, server is not None
        if server is None:
            return
        yield "tenure_tubes_expired_reservations", label, _number(server, "job-timeouts")
        for command in COMMANDS:
            yield "tenure_tubes_commands", (*label, command), _number(server, f"cmd-{command}")
        yield "tenure_tubes_connections", label, _number(server, "current-connections")
        yield "tenure_tubes_opened_connections", label, _number(server, "total-connections")
        for role, key in _CLIENTS.items():
            yield "tenure_tubes_clients", (*label, role), _number(server, key)
        yield "tenure_tubes_log_records", label, _number(server, "binlog-records-written")
        yield "tenure_tubes_log_moved_records", label, _number(server, "binlog-records-migrated")
        for name, key, labels in (
            ("tenure_tubes_put_jobs", "total-jobs", ()),
            *(("tenure_tubes_jobs", f"current-jobs-{state}", (state,)) for state in STATES),
        ):
            rest = _number(server, key)
            for tube, stats in self._tubes.items():
                number = _number(stats, key)
                rest -= number
                yield name, (*label, tube, *labels), number
            if len(self._tubes) >= MAX_NAMES:
                yield name, (*label, REST, *labels), max(0, rest)  # the replies are not one atomic snapshot


def _number(stats: StatsReply, name: str) -> int:
    """Return an integer statistic, or 0 if the server does not report it."""
    value = stats.get(name)
    return value if isinstance(value, int) else 0
