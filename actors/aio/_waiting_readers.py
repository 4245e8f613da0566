"""Find the readers of streams that wait for a call into Trio, so that deadlock detection can follow that call."""

import asyncio

from trio.lowlevel import current_task, in_trio_task

from actors._model.core._calls._readers import Reader, current_readers


def waiting_readers() -> list[Reader]:
    """Return the readers that cannot continue while the running task, of Trio or asyncio, is blocked."""
    readers = current_readers()
    if in_trio_task():
        return [reader for reader in readers if reader.waits_for(current_task())]
    task = asyncio.current_task()
    if task is None or all(reader.task is task for reader in readers):
        return readers if task is not None else []
    # asyncio does not say whether a `TaskGroup` is around the reader's loop or in its body, so both count as waiting.
    waiting, graphs = set[object](), [asyncio.capture_call_graph(task, limit=0)]
    while graphs:
        if (graph := graphs.pop()) is not None:
            waiting.add(graph.future)
            graphs += graph.awaited_by
    return [reader for reader in readers if reader.task is task or (reader.task in waiting and not reader.is_reading)]
