"""What the tube server does alike in one process and in several: it begins, it ends, and it undoes half a start."""

from __future__ import annotations

from typing import TYPE_CHECKING, Generic, TypeVar

from actors._core._actor import Actor

if TYPE_CHECKING:
    from actors._core._message import Exit
    from actors._supervision._handle import Supervision
    from lifecycle import TaskHandle

M_contra = TypeVar("M_contra", contravariant=True)


class ServerBase(Actor[M_contra], Generic[M_contra]):
    """Derive from it and write `_begin` and `_end`. What `_begin` has started is in `_families` and `_helpers`."""

    def __init__(self) -> None:
        self._families: list[Supervision] = []
        self._helpers: list[TaskHandle[object]] = []

    async def _begin(self) -> None:
        """Start everything. It may fail at any point."""

    async def _end(self) -> None:
        """Give back what `_begin` has taken, as far as it came. All that it has started has ended."""

    async def started(self) -> None:
        try:
            await self._begin()
        except BaseException:
            with self.context.cleanup():  # after a start that has failed, no other hook is called
                for family in self._families:
                    await family.stop()  # noqa: ASYNC102 (shielded by cleanup(), which ends)
                for helper in self._helpers:
                    helper.cancel()
                    await helper.wait()  # noqa: ASYNC102 (the same)
                await self._end()  # noqa: ASYNC102 (the same)
            raise

    async def stopping(self, reason: Exit) -> None:
        await self._end()

    async def restarting(self, cause: BaseException) -> None:
        await self._end()
