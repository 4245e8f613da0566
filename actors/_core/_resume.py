"""`RESUME`: a shared outcome for `reschedule(task, RESUME)` on hot paths."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar, final

from outcome import Outcome

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Generator

T = TypeVar("T")


@final
class _Resume(Outcome[None]):
    """A reusable `outcome.Value(None)`. Trio otherwise creates one per wake-up, at about a tenth of a task switch."""

    __slots__ = ()

    def unwrap(self) -> None:
        return None

    def send(self, gen: Generator[T, None, object]) -> T:
        return gen.send(None)

    async def asend(self, agen: AsyncGenerator[T, None]) -> T:
        return await agen.asend(None)


RESUME: Final = _Resume()
