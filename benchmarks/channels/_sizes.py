"""Message sizes and producer-to-consumer shapes shared by the channel cases."""

from typing import Final

SIZES: Final = {"100B": 100, "1K": 1024, "64K": 64 * 1024, "1M": 1024**2}
"""Message sizes in bytes."""
SHAPES: Final = {"1to1": (1, 1), "4to2": (4, 2)}
"""Numbers of (producers, consumers)."""
