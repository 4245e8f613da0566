"""An optional fast path for watches on in-process stores."""

from collections.abc import Callable
from typing import Protocol, runtime_checkable

from ._protocol import WatchStream
lazy from ._values import Batch


@runtime_checkable
class DirectStream(WatchStream, Protocol):
    """A watch stream that can deliver changes synchronously, without waking a task."""

    def on_batch(self, listener: Callable[[Batch], None]) -> None:
        """Deliver batches to `listener` while `receive` is waiting. Each batch is delivered once, in order."""
        ...
