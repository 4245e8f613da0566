"""Failures raise exceptions and are never reported through return values."""

import inspect
from collections.abc import Callable
from typing import Any

import pytest

from actors.mq import ChannelClosed, ChannelError, ClientClosed, DeliveryEnded

from ._clients import Process, take


@pytest.mark.row("channels:A108")
async def test_failing_calls_raise(a: Process) -> None:
    producer, frames = await a.kv.open_producer("frames"), await a.kv.open_consumer("frames")
    await producer.put(b"0")
    (message,) = await take(frames, 1)
    await a.kv.aclose()
    calls: dict[type[ChannelError], list[Callable[[], Any]]] = {
        ClientClosed: [lambda: a.kv.open_producer("frames"), lambda: a.kv.open_consumer("frames")],
        ChannelClosed: [
            lambda: producer.put(b"1"),
            lambda: producer.put_many([b"1"]),
            lambda: producer.set_weight(2),
            frames.get,
            lambda: frames.get_many(2),
            frames.get_nowait,
        ],
        DeliveryEnded: [message.ack, message.nack, message.extend, message.put_back],
    }
    for error, those in calls.items():
        for call in those:
            with pytest.raises(error):
                if inspect.isawaitable(answer := call()):
                    await answer


@pytest.mark.row("channels:A108")
async def test_unawaited_call_warns(a: Process) -> None:
    """Python warns about the unawaited coroutine, and this suite treats warnings as errors."""
    async with a.kv.producer("frames") as producer:
        with pytest.warns(RuntimeWarning, match="put' was never awaited"):
            producer.put(b"0")  # type: ignore[unused-coroutine]
        assert (await a.kv.channel("frames")).messages == 0
