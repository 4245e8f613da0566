"""What a stream of a store in this process may offer beside `receive`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol, runtime_checkable

from ._protocol import WatchStream

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._values import Batch


@runtime_checkable
class DirectStream(WatchStream, Protocol):
    """A stream that can tell changes at the moment they are made, without a task that has to wake for them."""

    def on_batch(self, listener: Callable[[Batch], None]) -> None:
        """While `receive` waits, call `listener` for changes instead. Each batch goes one way, and all in order."""
        ...
