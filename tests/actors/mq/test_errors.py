"""Every channel error can be triggered, names its subject and is identified by its class."""

import ast
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
import trio

import actors.mq
from actors.mq import MPSC, ChannelError, _errors
from actors.mq._payload._codec import unpack
from leases import MemoryPayloads

from ._clients import Process, take

Provoke = Callable[[Process], Awaitable[object]]


async def refuse_a_payload(a: Process) -> None:
    async with a.kv.producer("x") as producer:
        await producer.put({"part": object()})  # type: ignore[dict-item]


async def read_corrupt_payload(a: Process) -> None:
    unpack(b"?")


async def pass_invalid_setting(a: Process) -> None:
    await a.kv.open_producer("x", capacity=0)


async def pass_conflicting_setting(a: Process) -> None:
    async with a.kv.producer("x", capacity=1):
        await a.kv.open_producer("x", capacity=2)


async def put_too_much(a: Process) -> None:
    async with a.kv.producer("x", capacity_bytes=10) as producer:
        await producer.put(bytes(100))


async def join_missing_channel(a: Process) -> None:
    await a.kv.open_consumer(7)


async def join_broken_channel(a: Process) -> None:
    async with a.kv.producer("x"), actors.mq.open_channels(a.store, payload=MemoryPayloads()) as other:
        await other.open_producer("x")


async def be_the_second_consumer(a: Process) -> None:
    async with a.kv.consumer("x", kind=MPSC):
        await a.kv.open_consumer("x")


async def use_closed_endpoint(a: Process) -> None:
    consumer = await a.kv.open_consumer("x")
    await consumer.aclose()
    await consumer.get()


async def settle_twice(a: Process) -> None:
    async with a.kv.producer("x") as producer, a.kv.consumer("x") as consumer:
        await producer.put(b"")
        (message,) = await take(consumer, 1)
        await message.ack()
        await message.ack()


async def interrupt_a_put(a: Process) -> None:
    async with a.kv.producer("x", capacity=1) as producer:
        await producer.put(b"")
        cause: BaseException | None = None
        with trio.move_on_after(1):
            try:
                await producer.put(b"")
            except trio.Cancelled as cancelled:
                cause = cancelled.__cause__
                raise
        assert cause is not None
        raise cause


async def use_a_closed_client(a: Process) -> None:
    await a.kv.aclose()
    await a.kv.open_producer("x")


async def fail_to_close(a: Process) -> None:
    producer = await a.kv.open_producer("x")
    a.store.faults.next("revoke", "error", error=ZeroDivisionError("a mistake in a store"), times=2)
    await a.kv.aclose()
    assert producer.is_closed


async def get_from_empty_channel(a: Process) -> None:
    async with a.kv.consumer("x") as consumer:
        consumer.get_nowait()


PROVOKED: dict[type[ChannelError], tuple[Provoke, str]] = {
    _errors.PayloadRefused: (refuse_a_payload, "'part'"),
    _errors.PayloadDamaged: (read_corrupt_payload, "corrupt"),
    _errors.SettingRefused: (pass_invalid_setting, "capacity=0"),
    _errors.ChannelDiffers: (pass_conflicting_setting, "capacity=1"),
    _errors.PayloadTooLarge: (put_too_much, "limit of 10 bytes"),
    _errors.ChannelNotFound: (join_missing_channel, "Channel 7"),
    _errors.ChannelBroken: (join_broken_channel, "channel 1"),
    _errors.ConsumerPresent: (be_the_second_consumer, "a has it"),
    _errors.ChannelClosed: (use_closed_endpoint, "'x' (1)"),
    _errors.DeliveryEnded: (settle_twice, "Settle each message once"),
    _errors.PutInterrupted: (interrupt_a_put, "put it again"),
    _errors.ClientClosed: (use_a_closed_client, "client a"),
    _errors.CloseFailed: (fail_to_close, "ZeroDivisionError"),
    _errors.NoMessage: (get_from_empty_channel, "'x' (1)"),
}


@pytest.mark.row("channels:A107")
def test_every_error_class_has_a_test_case() -> None:
    classes = {one for one in vars(_errors).values() if isinstance(one, type) and issubclass(one, ChannelError)}
    assert classes - {ChannelError} == PROVOKED.keys()


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.row("channels:A107")
@pytest.mark.parametrize("error", PROVOKED, ids=lambda error: error.__name__)
async def test_each_misuse_raises_its_own_error_class(a: Process, error: type[ChannelError]) -> None:
    provoke, words = PROVOKED[error]
    with pytest.raises(ChannelError) as caught:
        await provoke(a)
    assert type(caught.value) is error
    assert words in str(caught.value)


# -- no branching on error text


def text_decisions(source: str) -> list[int]:
    """Return the lines that branch on the text of a caught exception."""
    found: list[int] = []
    for handler in ast.walk(ast.parse(source)):
        if not isinstance(handler, ast.ExceptHandler) or handler.name is None:
            continue
        for node in ast.walk(handler):
            tests = [node] if isinstance(node, ast.Compare) else [getattr(node, "test", None)]
            if isinstance(node, ast.Match):
                tests.append(node.subject)
            found += [test.lineno for test in tests if test is not None and _reads_text(test, handler.name)]
    return sorted(set(found))


def _reads_text(test: ast.AST, name: str) -> bool:
    for node in ast.walk(test):
        if isinstance(node, ast.Attribute) and node.attr in ("args", "reason", "problem", "__str__", "__repr__"):
            inner: ast.AST = node.value
        elif isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in ("str", "repr"):
            inner = node
        elif isinstance(node, ast.FormattedValue):
            inner = node.value
        else:
            continue
        if any(isinstance(one, ast.Name) and one.id == name for one in ast.walk(inner)):
            return True
    return False


@pytest.mark.row("channels:A107")
def test_source_never_branches_on_error_text() -> None:
    folder = Path(actors.mq.__file__).parent
    modules = sorted(folder.rglob("*.py"))
    assert len(modules) > 30
    assert {path.name: lines for path in modules if (lines := text_decisions(path.read_text()))} == {}


@pytest.mark.parametrize(
    "decision",
    [
        "if 'gone' in str(error): pass",
        "x = error.args[0] == 'gone'",
        "while f'{error}': pass",
        "x = 1 if error.reason else 2",
    ],
)
def test_error_text_check_detects_a_violation(decision: str) -> None:
    assert text_decisions(f"try:\n    pass\nexcept E as error:\n    {decision}\n") == [4]
    assert text_decisions(f"error = None\n{decision}\n") == []
