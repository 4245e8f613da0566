"""Startup and cleanup that the single-process and multiprocess servers share."""

from typing import ClassVar, Generic, TypeVar

from actors._model.core._actor import Actor
from lifecycle._metrics._discovery import observed, observer_variable
lazy from actors._model.core._message import Exit
lazy from actors._model.supervision._handle import Supervision
lazy from lifecycle import TaskHandle

lazy from ._metrics import TubeMetrics

M_contra = TypeVar("M_contra", contravariant=True)


class ServerBase(Actor[M_contra], Generic[M_contra]):
    """A base class that cleans up after a stop, a crash or a failed start.

    Subclasses implement `_begin` and `_end`, and record what they start in `_supervisors` and `_helpers`.
    """

    is_internal_: ClassVar[bool] = True

    def __init__(self) -> None:
        self._supervisors: list[Supervision] = []
        self._helpers: list[TaskHandle[object]] = []

    async def _begin(self) -> None:
        """Acquire resources and start children. May fail at any point."""

    async def _end(self) -> None:
        """Release whatever `_begin` acquired. All children and tasks have already stopped."""

    def _listening_addresses(self) -> tuple[str, ...]:
        """Return the addresses that clients can connect to."""
        return ()

    async def started(self) -> None:
        try:
            await self._begin()
        except BaseException:
            with self.context.cleanup():  # no other hook is called after a failed start
                for family in self._supervisors:
                    await family.stop()  # noqa: ASYNC102 (cleanup() is shielded and has a deadline)
                for helper in self._helpers:
                    helper.cancel()
                    await helper.wait()  # noqa: ASYNC102 (cleanup() is shielded and has a deadline)
                await self._end()  # noqa: ASYNC102 (cleanup() is shielded and has a deadline)
            raise
        if observer_variable().get() is not None and (addresses := self._listening_addresses()):
            self.context.start_soon(_poll_metrics, addresses[0])

    async def stopping(self, reason: Exit) -> None:
        await self._end()

    async def restarting(self, cause: BaseException) -> None:
        await self._end()


async def _poll_metrics(address: str) -> None:
    metrics = TubeMetrics(address)
    with observed("tubes", metrics):
        await metrics.run()
