"""A value that is too large is refused before it is copied, and one that fits is not."""

import tracemalloc
import zlib
from collections import OrderedDict
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Annotated, Any, Generic, TypeVar

import attrs
import pytest
from pydantic import BaseModel, BeforeValidator, PlainSerializer

from actors import ActorCrashed, Request, handles
from actors.app import App, JobFailed
from actors.entities import Entity
from actors.node import NotSerializable
from transport.wire import register_type

SIZE = 40_000_000
T = TypeVar("T")


class Markup(str):
    __slots__ = ()


@dataclass
class Upload(Request[bytes]):
    data: bytes
    use: str = ""


@attrs.frozen
class Box(Generic[T]):
    content: T


class Page(BaseModel):
    text: str


class Site(BaseModel):
    pages: list[Page]


class Zeros(bytes):
    """Stored as its length."""

    __slots__ = ()


register_type(Zeros, int, unstructure=len, structure=lambda size: Zeros(size))


class Archive(BaseModel):
    data: Annotated[
        bytes,
        PlainSerializer(lambda data: zlib.compress(data).hex(), return_type=str),
        BeforeValidator(lambda data: zlib.decompress(bytes.fromhex(data)) if isinstance(data, str) else data),
    ]


def job_for(annotation):
    def take(value): ...

    take.__annotations__ = {"value": annotation}
    return App("shop", "embedded:").job(take)


@contextmanager
def without_a_copy():
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < SIZE / 2
    finally:
        tracemalloc.stop()


VALUES = {
    "bytes": (bytes, lambda: bytes(SIZE)),
    "bytearray": (bytes, lambda: bytearray(SIZE)),
    "str": (str, lambda: "é" * SIZE),
    "subclass": (str, lambda: Markup("x" * SIZE)),
    "wrong type": (int, lambda: bytes(SIZE)),
    "many parts": (list[bytes], lambda: [bytes(1000)] * (SIZE // 1000)),
    "many numbers": (Any, lambda: [[0.5] * 100_000] * 1000),
    "dict": (Any, lambda: {"a": [1, (bytes(SIZE),)]}),
    "key": (dict[str, int], lambda: OrderedDict({"x" * SIZE: 1})),
    "set": (frozenset[bytes], lambda: frozenset({bytes(SIZE)})),
    "dataclass": (list[Upload], lambda: [Upload(bytes(SIZE))]),
    "generic": (Box[bytes], lambda: Box(bytes(SIZE))),
    "model": (Site, lambda: Site(pages=[Page(text="x" * SIZE)])),
}


@pytest.mark.parametrize(("annotation", "make"), VALUES.values(), ids=VALUES)
def test_an_argument(annotation, make):
    job, value = job_for(annotation), make()
    with without_a_copy(), pytest.raises(TypeError, match=r"argument 'value'.* exceeds the limit of 16000000 bytes"):
        job.prepare(value)


@pytest.mark.parametrize(
    ("annotation", "make"),
    [
        (bytes, lambda: bytes(16_000_000 - 5)),
        (list[Zeros], lambda: [Zeros(SIZE)]),
        (Archive, lambda: Archive(data=bytes(SIZE))),
    ],
    ids=["at the limit", "hooks", "serializer"],
)
def test_an_argument_that_fits_once_it_is_serialized_is_accepted(annotation, make):
    assert repr(job_for(annotation).prepare(make())) == "<JobCall of take>"


async def test_each_route_refuses_it():
    app, large = App("shop", "embedded:"), bytes(SIZE)
    topic = app.topic("uploads", Upload)

    @app.job(retries=0, keep_result=60)
    def store(data: bytes) -> bytes:
        return large

    @app.entity
    class Folder(Entity[Upload, int]):
        @handles(Upload)
        def upload(self, msg):
            if msg.use == "enqueue":
                self.enqueue(store, large)
            elif msg.use == "tell":
                self.tell(Folder, "b", Upload(large))
            elif msg.use == "publish":
                self.publish(topic, Upload(large))
            return large

    async with app.open():
        folder = app.ref(Folder, "a")
        with without_a_copy():
            with pytest.raises(TypeError, match="exceeds the limit"):
                await store.enqueue(large)
            with pytest.raises(TypeError, match="exceeds the limit"):
                store.enqueue_sync(large)
            with pytest.raises(JobFailed, match="exceeds the limit"):
                await store.result(await store.enqueue(b""))
            with pytest.raises(NotSerializable, match="exceeds the limit"):
                await folder.ask(Upload(large))
            for use in "enqueue", "tell", "publish", "reply":
                with pytest.raises(ActorCrashed, match="exceeds the limit"):
                    await folder.ask(Upload(b"", use))
