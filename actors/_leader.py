"""The actor behind `as_leader`: it supervises a child while it holds a lock."""

from __future__ import annotations

import logging
from collections.abc import Generator
from contextlib import contextmanager
from typing import ClassVar, Final, Never, final

import attrs
import trio

from lifecycle._util._environment import process_name
from lifecycle._util._terms import Term
lazy from leases import Claim

from ._errors import InvalidSetting
from ._model.core._actor import Actor
from ._model.core._links import links_of
from ._model.core._namespace import children_of
from ._model.core._recovery import inherit_failures, keep_failed, recovery_of, take_failed
from ._model.supervision._policy import UNDER_LOCK
lazy from ._model.core._cell import Cell
lazy from ._model.core._context import ActorContext
lazy from ._model.supervision._child import AnyChild
lazy from ._model.supervision._handle import Supervision

_IN_USE: Final[set[Claim]] = set()
"""The claims for which a leader is running."""


@attrs.define(eq=False)
class Candidate:
    """An actor that competes for a lock, as the dashboard lists it."""

    lock: Claim
    path: str
    is_leader: bool = False


@contextmanager
def as_candidate(context: ActorContext[Never], lock: Claim) -> Generator[Candidate]:
    """List an actor on the dashboard. A lock without a value gets the process's name, which others can then show."""
    lock.value = lock.value or process_name().encode(errors="replace")
    with context.cell_.system.showing_("leases", candidate := Candidate(lock, context.path)):
        yield candidate


@final
class Leader(Actor[Never]):
    """An actor that waits for a lock, and then supervises `child`. Each instance is one term.

    `context.enter` orders the two: it releases the lock after the child has stopped, and kills the child if the lock is
    lost. The actor then crashes, as it does if the child cannot run, and its restart joins the end of the lock's queue.
    """

    holds_lock_for_child_: ClassVar[bool] = True

    def __init__(self, lock: Claim, child: AnyChild) -> None:
        self._lock = lock
        self._child = child

    async def started(self) -> None:
        await self.context.enter(_sole_user(self._lock))
        self._candidate = await self.context.enter(as_candidate(self.context, self._lock))
        standing_by = trio.CancelScope()
        if self._child.restart != "permanent":
            self.context.start_service(self._stay_busy, standing_by)
        self.context.start_soon(self._lead, standing_by)  # in a task, because a standby can wait indefinitely

    async def _stay_busy(self, standing_by: trio.CancelScope) -> None:
        """Keep `System.wait_idle` waiting for a child that is meant to finish, until it has started."""
        with standing_by:
            await self.context.service.stopping.wait()

    async def _lead(self, standing_by: trio.CancelScope) -> None:
        held = await self.context.enter(self._lock.hold())
        if self.context.system.stopping.is_set():  # A standby must leave the lock to another process.
            self.context.cell_.drain_for_shutdown()
            return
        self._candidate.is_leader = True
        self.context.cell_.system.log_(
            self.context.cell_, logging.INFO, "is now the leader of lock %r", self._lock.name
        )
        supervision = await supervise_for_term(self.context, await self.context.enter(Term(held.check)), self._child)
        standing_by.cancel()
        await _wait_until_empty(supervision)
        # If the child has exceeded the restart limit, its supervisor fails, which crashes this actor.
        if not (await supervision.ref.drain()).failed:
            self.context.stop()


async def _wait_until_empty(supervision: Supervision) -> None:
    """Wait until the only child has terminated. Unlike `wait_stopped`, this does not hide its failure from a test."""
    if supervision.children():
        gone = trio.Event()
        supervision.on_child_gone_(lambda _: gone.set())
        await gone.wait()


async def supervise_for_term(
    context: ActorContext[Never], term: Term, child: AnyChild, name: str | None = None
) -> Supervision:
    """Start `child` below the calling actor, which holds a lock. It begins no work once `term` has expired."""
    term.make_current()
    children_of(context.cell_).term = term

    def keep_if_failed(supervisor: Cell) -> None:
        if supervisor.exit is not None and supervisor.exit.failed:
            keep_failed(context.cell_, Term, supervisor)

    def continue_counts(supervisor: Cell) -> None:
        """A child that crashes in every term must not look healthy in each new one."""
        recovery_of(supervisor)  # Only with this does it remember a child whose first start fails.
        if (failed := take_failed(context.cell_, Term)) is not None:
            inherit_failures(supervisor, failed)
        links_of(supervisor).exit_callbacks.append(keep_if_failed)

    return await context._supervise(UNDER_LOCK, (child,), name, (), "supervisor", continue_counts)  # pyright: ignore[reportPrivateUsage]


@contextmanager
def _sole_user(lock: Claim) -> Generator[None]:
    if lock in _IN_USE:
        raise InvalidSetting(
            f"Two as_leader() children have the same claim of lock {lock.name!r}, so one would wait for the other"
            " forever. To run both under one lock, write as_leader(claim, Child(Supervisor, one_for_one(), a, b))."
        )
    _IN_USE.add(lock)
    try:
        yield
    finally:
        _IN_USE.remove(lock)
