"""A metrics endpoint that combines several collectors."""

from __future__ import annotations

from copy import copy
from typing import TYPE_CHECKING, Protocol

import attrs
import trio

from ._label_limit import label_value

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from prometheus_client.metrics_core import Metric as Exported
    from prometheus_client.samples import Sample

SAMPLES_PER_STEP = 100
"""The event loop runs again after this many samples are formatted. A metric family is never split."""


class Collecting(Protocol):
    """A prometheus-client collector or registry."""

    def collect(self) -> Iterable[Exported]:
        """Return the current metric families. An unmeasured metric has no samples."""
        ...


def metrics_page(*collectors: Collecting) -> Callable[[], tuple[int, str, bytes]]:
    """Combine `collectors` into one endpoint for `pages` of `transport.HttpServer`.

    Accepts Tenure's collectors, such as `RuntimeMetrics`, and any others, such as `prometheus_client.REGISTRY`.
    Collectors of the same class are distinguished by a name label, so give systems, nodes and managers unique names.
    A series that would still repeat an earlier one gets the label `collector`: its collector's position, from 1.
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
        # The format allows each family only once, but collectors of one class report the same families.
        merged: dict[tuple[str, str], Exported] = {}
        for position, collector in enumerate(self.collectors, 1):
            for family in collector.collect():
                key = (family.name, family.type)
                if key in merged:
                    combined = merged[key] = copy(merged[key])  # a collector may reuse its objects
                    combined.samples = [*combined.samples, *_distinct(family, combined, position)]
                else:
                    merged[key] = family
            yield b""
        batch: list[Exported] = []
        samples = 0
        for family in merged.values():
            batch.append(family)
            samples += len(family.samples)
            if samples >= SAMPLES_PER_STEP:
                yield _encode(batch)
                batch, samples = [], 0
        yield _encode(batch)


def _encode(families: list[Exported]) -> bytes:
    from prometheus_client import generate_latest

    try:
        return generate_latest(_Families(families))
    except UnicodeEncodeError:  # a lone surrogate in a label of the application's own collector
        copies = [copy(family) for family in families]
        for family in copies:
            family.samples = [
                sample._replace(labels={name: label_value(value) for name, value in sample.labels.items()})
                for sample in family.samples
            ]
        return generate_latest(_Families(copies))


def _distinct(family: Exported, earlier: Exported, position: int) -> Iterator[Sample]:
    """Yield the samples of `family`, relabeling those that Prometheus would drop as duplicates of `earlier`."""
    taken = {(sample.name, frozenset(sample.labels.items())) for sample in earlier.samples}
    for sample in family.samples:
        if (sample.name, frozenset(sample.labels.items())) in taken:
            yield sample._replace(labels={**sample.labels, "collector": str(position)})
        else:
            yield sample


def _response(parts: Iterable[bytes]) -> tuple[int, str, bytes]:
    from prometheus_client import CONTENT_TYPE_LATEST

    return 200, CONTENT_TYPE_LATEST, b"".join(parts)
