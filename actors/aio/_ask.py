"""`ask` from asyncio, with inline dispatch."""

import asyncio
from datetime import timedelta
from math import inf
from threading import get_ident
from typing import Final, overload

import sniffio
from trio.lowlevel import in_trio_task

from actors._errors import ActorError
from actors._model.core._current import READERS_IN_USE, current_cell, current_reader
from actors._model.core._deferred import take_inline_ask
from actors._model.core._inline import PENDING, run_inline
from actors._model.core._ref import Ref
from actors._model.core._reply import check_timeout
from actors._model.mailbox._envelopes import INLINE
lazy from actors._model.core._message import Asked
lazy from actors._model.core._sigterm import is_sigterm_pending, withhold
lazy from actors.entities import EntityRef

from ._stepped_ask import SteppedAsk
from ._to_trio import call

_PLAIN_ASK: Final = vars(Ref)["ask"]

EXTRA_SLICE: Final = 200e-6
"""Seconds by which a task of asyncio may exceed a time slice, because a round of its loop costs more than Trio's."""


@overload
async def ask[M, R](ref: Ref[M], msg: Asked[M, R], /, *, timeout: float | timedelta | None = None) -> R: ...  # noqa: ASYNC109
@overload
async def ask[M, R](
    ref: EntityRef[M],
    msg: Asked[M, R],
    /,
    *,
    request_id: str | None = None,
    timeout: float | timedelta | None = None,  # noqa: ASYNC109
) -> R: ...
async def ask[M, R](
    ref: Ref[M] | EntityRef[M],
    msg: Asked[M, R],
    /,
    *,
    request_id: str | None = None,
    timeout: float | timedelta | None = None,  # noqa: ASYNC109
) -> R:
    """Send a request from asyncio and return the reply, with the errors and cancellation of `call(ref.ask(msg))`.

    `timeout` is that of `Ref.ask`: it raises `trio.TooSlowError`, and the handler sees it as `context.deadline`.
    `except TimeoutError` does not catch that error. An asyncio timeout around the call cancels the handler too, but the
    handler cannot see it coming.

    For an entity, `request_id` (an idempotency key) and `timeout` are those of `actors.entities.EntityRef.ask`. Other
    actors do not deduplicate requests, so passing a `request_id` with a `Ref` raises `TypeError`.

    This is several times faster than `call`. An idle actor's `def` handler runs inline on the caller's stack. It is
    then outside any Trio task, so spawn the actor with `inline=False` if such a handler enters a cancel scope, calls
    `trio.lowlevel.current_task` or creates AnyIO objects. On Trio, this is `ref.ask(msg)`.

    Example::

        import asyncio
        from actors import aio

        class Ping(Request[str]): ...

        async def responder(inbox: Inbox[Ping]) -> None:
            async for msg in inbox:
                inbox.reply(msg, "pong")

        async def main() -> None:
            async with aio.open_system() as system:
                ref = await aio.call(system.spawn(responder))
                assert await aio.ask(ref, Ping(), timeout=5) == "pong"

        asyncio.run(main())
    """
    if request_id is not None:
        if isinstance(ref, Ref):
            raise TypeError(f"request_id requires an EntityRef; actor {ref.path} does not deduplicate requests")
        return await call(ref.ask(msg, request_id=request_id, timeout=timeout))
    if sniffio.thread_local.name == "trio" and in_trio_task():  # Outside Trio, the second check alone is slow.
        return await ref.ask(msg, timeout=timeout)
    is_plain = getattr(type(ref), "ask", None) is _PLAIN_ASK  # unlike a pool, an entity or a mock
    box = ref._mailbox if is_plain and isinstance(ref, Ref) else None  # pyright: ignore[reportPrivateUsage]
    if box is None or box.slice.thread != get_ident() or current_cell() is not None:
        return await call(ref.ask(msg, timeout=timeout))
    cell, slice_ = box.cell, box.slice
    seconds = inf if timeout is None else check_timeout(timeout)
    expires_at = inf if timeout is None else cell.system.clock_() + seconds
    is_plain_handler = type(msg) in box.inline
    caller = None if is_plain_handler else asyncio.current_task()
    slice_.left -= is_plain_handler
    try:
        # A loop of asks that never suspend must not starve the event loop, nor outlast the cancellation of its task.
        if slice_.left < 0 or (caller and (slice_.clock() > slice_.end + EXTRA_SLICE or caller.cancelling())):
            await asyncio.sleep(0)
            slice_.renew()
            seconds = max(0.0, expires_at - cell.system.clock_())
        handler = None if box.waiter is None else box.inline.get(type(msg))
        if handler is None or not seconds:
            caller = caller or asyncio.current_task()
            has_fast_path = len(box.data) < box.fast_path_limit and type(msg) in box.data_types
            if not (seconds and caller and has_fast_path) or (READERS_IN_USE and current_reader()):  # It may deadlock.
                return await call(ref.ask(msg, timeout=seconds))
            request = SteppedAsk(msg, None, cell, expires_at)
            request.send(caller)
            can_return = request.done and request.error is None and not slice_.backlogs
            value: R = request.value if can_return else await request.wait_on_asyncio()
            return value
    except ActorError as error:
        if is_sigterm_pending():
            await call(withhold(error))  # noqa: ASYNC120
        raise
    finally:
        del caller  # avoid a reference cycle between the task and its exception
    cell.inline_expires_at = expires_at
    reply: R = run_inline(cell, handler, (msg, INLINE, None), None, None)
    if reply is PENDING:
        reply = await call(take_inline_ask(cell).wait())
    return reply
