"""`JobEnded`, the message with which an entity learns how its job has ended."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, Literal, TypeVar, overload

from actors.app._registry._definition import CRON_PREFIX
from leases._jobs._ends import decode_end
from leases._jobs._values import CRASH_TEXT, State

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from actors.app._job import Job

T = TypeVar("T")


@dataclass(frozen=True, kw_only=True)
class JobEnded:
    """The end of a job. An entity that handles this message gets one for each job that it enqueues.

    The transaction that ends the job stores the message, so it takes effect once, like one from `Entity.tell`. A failed
    attempt that will be retried sends none. If an operator retries a failed job, its next end sends another.

    Example::

        from actors.entities import Entity

        app = App("shop", "embedded:")

        @app.job(keep_result=60)
        def charge(amount: int) -> str:
            return f"paid {amount}"

        @attrs.frozen
        class Pay(Request[str]):
            amount: int

        @app.entity
        class Order(Entity[Pay | JobEnded, str]):
            @handles(Pay)
            def pay(self, msg: Pay) -> str:
                if not self.state:
                    self.state = "charging"
                    self.enqueue(charge, msg.amount)
                return self.state

            @handles(JobEnded)
            def ended(self, msg: JobEnded) -> None:
                self.state = msg.result(charge) if msg.state == "succeeded" else msg.state

        with app.testing() as jobs:
            assert app.ref(Order, "7").ask_sync(Pay(5)) == "charging"
            jobs.run()
            assert app.ref(Order, "7").ask_sync(Pay(5)) == "paid 5"
    """

    stored_name: ClassVar[str] = "tenure.JobEnded"

    id: str
    """The id that `Entity.enqueue` returned."""
    name: str
    """The job's `Job.name`."""
    state: Literal["succeeded", "failed", "cancelled"]
    """A job that an operator has deleted before it finished counts as cancelled."""
    error: str | None = None
    """If it has failed, one line with the class and text of its last exception, or the reason that it has none."""
    result_: bytes = field(default=b"", repr=False)

    @overload
    def result(self, job: Job[..., Awaitable[T]], /) -> T: ...
    @overload
    def result(self, job: Job[..., T], /) -> T: ...
    def result(self, job: Job[..., Any], /) -> Any:
        """Return the value of a call of `job` that has succeeded. It is part of the message, so it never expires.

        Raises:
            ValueError: The message is about another job, or the value does not match the return annotation.
            LookupError: The job has not succeeded, or its worker kept no result.
            InvalidSetting: The job has neither `keep_result` nor the annotation `-> None`.
        """
        if job.name != self.name:
            raise ValueError(f"This JobEnded is about job {self.name}, not {job.name}. Check its name first.")
        job.definition_.require_result()
        if self.state != "succeeded":
            raise LookupError(f"Job {self.name} {self.id} has no result, because its state is {self.state!r}")
        return job.definition_.decode_result(self.id, self.result_)

    @staticmethod
    def from_job_table_(data: bytes) -> JobEnded:
        """Read the message as the job table stores it."""
        id, queue, state, error, result = decode_end(data)
        name = queue.removeprefix(CRON_PREFIX)
        if state == State.FAILED:
            return JobEnded(id=id, name=name, state="failed", error=error or CRASH_TEXT)
        return JobEnded(
            id=id, name=name, state="cancelled" if state == State.CANCELLED else "succeeded", result_=result
        )
