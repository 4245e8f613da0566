"""The sizes and shapes that everything is measured with."""

from __future__ import annotations

from typing import Final

SIZES: Final = {"100B": 100, "1K": 1024, "64K": 64 * 1024, "1M": 1024**2}
"""Bytes of a message."""
SHAPES: Final = {"1to1": (1, 1), "4to2": (4, 2)}
"""Producers and consumers."""
