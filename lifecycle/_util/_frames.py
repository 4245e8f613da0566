"""Find a function's caller without `inspect`, which takes about as long to import as a whole Tenure package."""

import sys
lazy from types import FrameType


def caller_frame() -> FrameType:
    """Return the frame that called the calling function."""
    return sys._getframe(2)  # pyright: ignore[reportPrivateUsage]  # documented, despite its name
