"""One page of metrics for a whole program."""

from __future__ import annotations

from copy import copy
from typing import TYPE_CHECKING, Protocol

import attrs
import trio

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from prometheus_client.metrics_core import Metric as Exported

SAMPLES_PER_STEP = 100
"""The event loop runs again after this many samples are formatted. A metric family is never split."""


class Collecting(Protocol):
    """What a registry of prometheus-client takes. Such a registry is one itself."""

    def collect(self) -> Iterable[Exported]:
        """The metrics as they stand."""
        ...


def metrics_page(*collectors: Collecting) -> Callable[[], tuple[int, str, bytes]]:
    """A page with all metrics of these, for `pages` of `transport.HttpSurface`.

    They are Tenure's own (`RuntimeMetrics`, `ActorMetrics` and the like) or any others, such as
    `prometheus_client.REGISTRY`, which has those of the process. Several of one class are told apart by the names of
    what they are about: give systems, nodes and managers different ones.
    """
    return MetricsPage(collectors)


@attrs.frozen
class _Families:
    """Collected metric families, in the form that `generate_latest` accepts."""

    families: list[Exported]

    def collect(self) -> Iterable[Exported]:
        return self.families


@attrs.frozen(eq=False)
class MetricsPage:
    """An HTTP page in the Prometheus text format, written by prometheus-client."""

    collectors: tuple[Collecting, ...]

    def __call__(self) -> tuple[int, str, bytes]:
        return _response(self._steps())

    async def render_async_(self) -> tuple[int, str, bytes]:
        """Render the page with a checkpoint after each step. The HTTP server prefers this to a plain call."""
        parts: list[bytes] = []
        for part in self._steps():
            parts.append(part)
            await trio.lowlevel.checkpoint()
        return _response(parts)

    def _steps(self) -> Iterator[bytes]:
        from prometheus_client import generate_latest

        # The format allows each family only once, but collectors of one class report the same families.
        merged: dict[tuple[str, str], Exported] = {}
        for collector in self.collectors:
            for family in collector.collect():
                key = (family.name, family.type)
                if key in merged:
                    combined = merged[key] = copy(merged[key])  # a collector may reuse its objects
                    combined.samples = [*combined.samples, *family.samples]
                else:
                    merged[key] = family
            yield b""
        batch: list[Exported] = []
        samples = 0
        for family in merged.values():
            batch.append(family)
            samples += len(family.samples)
            if samples >= SAMPLES_PER_STEP:
                yield generate_latest(_Families(batch))
                batch, samples = [], 0
        yield generate_latest(_Families(batch))


def _response(parts: Iterable[bytes]) -> tuple[int, str, bytes]:
    from prometheus_client import CONTENT_TYPE_LATEST

    return 200, CONTENT_TYPE_LATEST, b"".join(parts)
