"""The part of the wait-for graph that calls and streams add; see `_deadlock`.

Besides actors, the graph has three kinds of node:

- A concurrent call waits for its own asks and sends. Its actor does not wait for it, except when the incarnation ends.
- A stream waits for its reader, unless that is waiting for this very stream. The actor or call that produces the
  stream waits for it. That is so even while a generator is ahead, so that the outcome does not depend on timing.
- A reader waits for its own asks and sends, and for the items of another stream.

A request for a concurrent method also waits for a slot, which any one of the running calls can free. A request that is
or obeys a barrier waits for all of them. For an actor in another process, only the local streams are known.
"""

from itertools import islice, takewhile
from math import inf

lazy from trio.lowlevel import Task

from actors._errors import AskCycle
from actors._model.core._current import CURRENT_CALL
from actors._model.core._deadlock import must_await
from actors._model.core._execution import execution_of
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._deadlock import Edge, Node, Waiter
lazy from actors._model.core._execution import Execution
lazy from actors._model.core._reply import Ask
lazy from actors._model.mailbox._envelopes import MessageEnvelope

from ._call import RunningCall
from ._readers import Reader, current_readers
from ._stream_ask import StreamAsk
lazy from ._actor_calls import ActorCalls


def blocked_waiters(actor: Cell | None, task: Task) -> list[Waiter]:
    """Return the waiters that cannot continue while the running `task`, which belongs to `actor`, is blocked."""
    waiters: list[Waiter] = [reader for reader in current_readers() if reader.streams and reader.waits_for(task)]
    if actor is not None:
        call = CURRENT_CALL.get()
        if call is not None and call.cell is actor and call.execution.concurrent and call.encloses(task):
            waiters.append(call)
        elif must_await(actor, task):
            waiters.append(actor)
    return waiters


def refuse_own_method(waiters: list[Waiter], target: Cell, message: object) -> None:
    """Raise `AskCycle` if a call asks its own method. A free slot is no excuse, because under load there is none."""
    for call in waiters:
        if type(call) is RunningCall and call.cell is target and call.execution is execution_of(type(message)):
            raise AskCycle((target.path, target.path))


def streams_before(ask: Ask) -> int:
    """Return the number of streams from its actor that were opened before `ask`, which is a stream or is new."""
    if type(ask) is StreamAsk:
        return ask.number
    return 0 if ask.cell.calls is None else ask.cell.calls.opened


def ask_edges(ask: Ask, before: int) -> list[Edge]:
    """Return the edges of a wait for `ask`. `before` is the result of `streams_before` when it was sent."""
    cell, calls = ask.cell, ask.cell.calls
    if calls is not None and (call := calls.by_ask.get(ask)) is not None:
        return [(call,)] if call.execution.concurrent else [(cell,)]
    edges = call_edges(cell, (ask.message, ask.sender, ask), before)
    if not ask.deferred:
        edges.append((cell,))
        for execution, streams in () if calls is None else calls.streams.items():
            earlier = () if execution.concurrent else takewhile(lambda stream: stream.number < before, streams)
            edges += [(stream,) for stream in earlier if _may_be_blocked(stream.reader)]
    return edges


def call_edges(cell: Cell, item: MessageEnvelope, before: float = inf) -> list[Edge]:
    """Return the concurrent calls and streams of `cell` that must end before the message can begin."""
    message, _, ask = item
    execution, calls, methods = execution_of(type(message)), cell.calls, cell.mailbox.methods
    if calls is None or (type(ask) is StreamAsk and ask.has_begun):
        return []
    is_in_mailbox = ask is None or not ask.deferred
    will_be_held = methods is not None and is_in_mailbox and methods.has_barrier and methods.obeys_barrier(item)
    if execution.exclusive or will_be_held or _is_held(ask):
        subscriptions = (each for each in calls.open_streams() if each.execution.concurrent and each is not ask)
        earlier = [
            (stream,)
            for stream in subscriptions
            if stream.has_begun
            or (stream.number < before and (execution.exclusive or (_is_held(ask) and not _is_held(stream))))
        ]
        loop: list[Edge] = [(cell,)] if will_be_held or _is_held(ask) else []  # It runs the exclusive method.
        return [*_concurrent_calls(calls), *earlier, *loop]
    return _slot_edges(calls, execution, before) if execution.concurrent else []


def _is_held(ask: Ask | None) -> bool:
    return getattr(ask, "is_held", False)


def _slot_edges(calls: ActorCalls, execution: Execution, before: float) -> list[Edge]:
    edges: list[Edge] = []
    # Stopping at the first call or stream that can continue keeps this fast for a method with thousands of slots.
    if calls.slots is not None and not calls.slots.has_free_slot(execution):
        blocked = tuple(takewhile(_may_be_blocked, (call for call in calls.running if call.execution is execution)))
        if len(blocked) == execution.concurrent:
            edges.append(blocked)
    streams = calls.streams.get(execution, {})
    if len(streams) >= execution.concurrent and all(
        stream.number < before and _may_be_blocked(stream.reader) for stream in islice(streams, execution.concurrent)
    ):
        edges.append(tuple(islice(streams, execution.concurrent)))
    return edges


def _may_be_blocked(waiter: RunningCall | Reader) -> bool:
    if waiter.waits is not None and (waiter.waits.asks or waiter.waits.tracked):
        return True
    stream = waiter.items[0][2] if isinstance(waiter, RunningCall) and waiter.items else None
    return type(stream) is StreamAsk and _may_be_blocked(stream.reader)


def _concurrent_calls(calls: ActorCalls) -> list[Edge]:
    return [(call,) for call in calls.running if call.execution.concurrent]


def actor_edges(calls: ActorCalls) -> list[Edge]:
    """Return what an actor's loop waits for because of its calls."""
    edges = _concurrent_calls(calls) if calls.slots is not None and calls.slots.is_closed else []
    for execution, streams in calls.streams.items():
        oldest = None if execution.concurrent else next(iter(streams), None)
        if oldest is not None and (oldest.has_begun or oldest in calls.by_ask):
            edges.append((oldest,))
    return edges


def ending_edges(calls: ActorCalls) -> list[Edge]:
    """Return what an actor must wait for before it stops, besides its loop."""
    return [*_concurrent_calls(calls), *((stream,) for stream in calls.open_streams() if stream.has_begun)]


def stream_edges(node: RunningCall | Reader | StreamAsk) -> list[Edge]:
    """Return the edges of a node that do not come from its own waits."""
    if isinstance(node, StreamAsk):
        waits = node.reader.waits
        is_being_read = waits is not None and node in waits.asks
        is_being_cancelled = node.cell.ending == "kill" or bool(node.cell.failures)
        return [(node.reader,)] if node.is_open and not (is_being_read or is_being_cancelled) else []
    stream = node.items[0][2] if isinstance(node, RunningCall) and node.items else None
    return [(stream,)] if type(stream) is StreamAsk else []


def held_up_actors(waiter: RunningCall | Reader) -> list[Cell]:
    """Return the actors whose callers may be waiting for `waiter`."""
    return [waiter.cell] if isinstance(waiter, RunningCall) else [stream.cell for stream in waiter.streams]


def name_of_node(node: RunningCall | Reader | StreamAsk) -> str:
    """Return the name to show in `AskCycle`."""
    return node.name if isinstance(node, Reader) else node.cell.path


def remedy_for(cycle: list[Node]) -> str:
    """Return the advice of `AskCycle` for a cycle through calls or streams, or else an empty string."""
    streams = [node for node in cycle if isinstance(node, StreamAsk)]
    if plain := next((stream for stream in streams if not stream.execution.concurrent), None):
        name = type(plain.message).__qualname__
        return (
            f"{plain.cell.path} takes no other message until the stream of {name} has been read. Give that method"
            " concurrent=, or send the request after the stream."
        )
    if streams:
        name = type(streams[0].message).__qualname__
        return f"The request waits for a slot or an exclusive method, and so for {name}. Send it after that stream."
    if any(isinstance(node, RunningCall) for node in cycle):
        return "Use tell() or context.start_soon() for one of the steps. Within an actor, call the method directly."
    return ""
