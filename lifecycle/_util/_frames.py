"""Find a function's caller without `inspect`, which takes about as long to import as a whole Tenure package."""

from __future__ import annotations

TYPE_CHECKING = False  # importing typing would delay `tenure tubes`
if TYPE_CHECKING:
    from types import FrameType


def caller_frame() -> FrameType:
    """Return the frame that called the calling function."""
    try:
        raise RuntimeError
    except RuntimeError as error:
        return error.__traceback__.tb_frame.f_back.f_back  # type: ignore[union-attr, return-value]  # none is None
