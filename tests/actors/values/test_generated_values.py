"""A generated value is loaded as it was sent, apart from the documented conversions, or is refused at once."""

# The generated classes need annotations that are objects.

import dataclasses
import enum
import inspect
import types
from random import Random

import pytest

from actors import Request, handles
from actors.app import App
from actors.entities import Entity, InvalidState
from actors.mq import PayloadRefused, open_channels
from actors.testing import eventually
from tests._scale import scaled

from ._generated import generate, generate_class

pytestmark = [
    pytest.mark.parametrize("seed", range(scaled(1, 4, soak=12))),
    pytest.mark.filterwarnings("ignore::UserWarning"),  # Pydantic's, about the invalid values.
]

TYPES, VALUES = scaled(12, 25), 5


def samples(seed, make=generate):
    """Return some types, and pairs of the index of a type and a sample of it."""
    random = Random(seed)
    generated = [make(random, random.randint(1, 3)) for _ in range(TYPES)]
    return [one.kind for one in generated], [
        (at, one.draw(random)) for at, one in enumerate(generated) for _ in range(VALUES)
    ]


def check_loaded(accepted, loaded):
    assert len(accepted) > TYPES
    assert [(one.value, other) for one, other in zip(accepted, loaded, strict=True) if not one.matches(other)] == []


def like_json(value):
    """Apply the conversions that only the plain data in a job's arguments has."""
    if isinstance(value, dict):
        return {like_json(key): like_json(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [*map(like_json, value)]
    return value.value if isinstance(value, enum.StrEnum | enum.IntEnum) else value


def as_argument(sample):
    """A value that other places refuse may arrive with those conversions."""
    if sample.is_ordinary:
        return sample
    expected = repr(like_json(sample.value))
    return sample._replace(matches=lambda loaded: sample.matches(loaded) or repr(like_json(loaded)) == expected)


async def test_job_arguments(autojump_clock, seed):
    kinds, drawn = samples(seed)
    app, accepted, loaded, absent = App("shop", "embedded:"), [], [], object()

    async def record(**arguments):
        loaded.extend(value for value in arguments.values() if value is not absent)

    record.__signature__ = inspect.Signature(
        inspect.Parameter(f"p{at}", inspect.Parameter.KEYWORD_ONLY, default=absent, annotation=kind)
        for at, kind in enumerate(kinds)
    )
    job = app.job(record, concurrency=1, retries=0)
    async with app.open():
        for at, sample in drawn:
            try:
                await job.enqueue(**{f"p{at}": sample.value})
            except TypeError:
                if sample.is_ordinary:
                    raise
            else:
                accepted.append(as_argument(sample))
        await eventually(lambda: len(loaded) == len(accepted))
    check_loaded(accepted, loaded)


async def test_typed_channel_messages(autojump_clock, seed):
    kinds, drawn = samples(seed + 100, generate_class)
    accepted, loaded = [], []
    async with open_channels("embedded:") as kv, kv.producer("c") as producer, kv.consumer("c") as consumer:
        for at, sample in drawn:
            try:
                await producer.put(sample.value)
            except PayloadRefused:
                if sample.is_ordinary:
                    raise
            else:
                accepted.append(sample)
                message = await consumer.get()
                loaded.append(message.decode(kinds[at]))
                await message.ack()
    check_loaded(accepted, loaded)


@dataclasses.dataclass
class Store(Request[None]):
    index: int


async def test_entity_state_replies_and_reminders(autojump_clock, seed):
    kinds, drawn = samples(seed + 200)
    fields = [(f"f{at}", list[kind], dataclasses.field(default_factory=list)) for at, kind in enumerate(kinds)]
    state = dataclasses.make_dataclass("State", fields)
    due = dataclasses.make_dataclass("Due", [("state", state)])
    read = dataclasses.make_dataclass("Read", [], bases=(types.new_class("Asks", (Request[state],)),))
    reminded, accepted = [], []

    class Shelf(Entity[Store | read | due, state]):
        @handles(Store)
        def store(self, msg):
            at, sample = drawn[msg.index]
            getattr(self.state, f"f{at}").append(sample.value)

        @handles(read)
        def read_(self, msg):
            self.remind("later", due(self.state), after=60)
            return self.state

        @handles(due)
        def due_(self, msg):
            reminded.append(msg.state)

    app = App("shop", "embedded:")
    app.entity(Shelf)
    async with app.open():
        ref = app.ref(Shelf, "a")
        for index, (_, sample) in enumerate(drawn):
            try:
                await ref.ask(Store(index))
            except InvalidState:
                if sample.is_ordinary:
                    raise
            else:
                accepted.append(sample)
        reply = await ref.ask(read())
        await eventually(lambda: reminded, 120)
    for found in reply, *reminded:
        check_loaded(accepted, [value for name, *_ in fields for value in getattr(found, name)])
