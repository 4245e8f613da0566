"""A ring buffer of plot samples."""

from __future__ import annotations

from collections import deque
from typing import Final, TypeAlias, final

MAX_SAMPLES: Final = 300
"""Five minutes of samples at one per second."""

Sample: TypeAlias = "tuple[float, ...]"
"""A timestamp followed by the sampled values."""


@final
class SampleBuffer:
    """A ring buffer that readers consume incrementally by remembering `count`."""

    __slots__ = ("_samples", "count")

    def __init__(self) -> None:
        self._samples: deque[Sample] = deque(maxlen=MAX_SAMPLES)
        self.count: int = 0
        """Total number of samples added."""

    def add(self, sample: Sample) -> None:
        """Append a sample, evicting the oldest if the buffer is full."""
        self._samples.append(sample)
        self.count += 1

    def since(self, count: int) -> list[Sample]:
        """Return the retained samples that were added after the first `count`."""
        new = min(self.count - count, len(self._samples))
        return list(self._samples)[len(self._samples) - new :] if new > 0 else []
