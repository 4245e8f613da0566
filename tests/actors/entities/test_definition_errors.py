"""Mistakes in an entity's definition fail immediately, not after the next restart."""

from collections import defaultdict
from dataclasses import dataclass, field
from functools import cached_property, partial

import pytest

from actors import ActorCrashed, Call, InvalidSetting, handles, method
from actors.entities import Entity, InvalidState

from ._journal import Write


@dataclass
class Tally:
    counts: dict[str, int] = field(default_factory=lambda: defaultdict(int))
    unannotated = 0

    @cached_property
    def cached(self):
        return 7


class Runner(Entity[Write, Tally]):
    def __init__(self, run):
        self.run = run

    @handles(Write)
    def write(self, msg):
        return self.run(self.state) or 0


@pytest.mark.parametrize("factory", [Runner, partial(Runner, 1, 2), partial(Runner, unknown=1)])
async def test_wrong_constructor_arguments_fail_at_startup(serve, factory):
    with pytest.raises(InvalidSetting, match="Cannot construct Runner"):
        async with serve(factory):
            pass


async def test_declared_exceptions_are_refused_because_a_failed_turn_must_roll_back(serve):
    class Declaring(Entity[Write, Tally]):
        @handles(Write, raises=KeyError)
        def write(self, msg):
            raise KeyError

    with pytest.raises(InvalidSetting, match=r"Declaring\.write cannot use raises="):
        async with serve(Declaring):
            pass


class Echo(Entity[Call["Echo"], Tally]):
    @method
    def echo[T](self, value: T) -> T: ...


class Sink(Entity[Call["Sink"], Tally]):
    @method
    def add[T](self, values: list[T]) -> None: ...


class Source(Entity[Call["Source"], Tally]):
    @method
    async def take[T](self) -> list[T]: ...


class Table(Entity[Call["Table"], Tally]):
    @method
    def add[*T](self, row: tuple[*T]) -> None: ...


@pytest.mark.parametrize(
    ("cls", "place"),
    [
        (Echo, "Echo.echo: field 'value'"),
        (Sink, "Sink.add: field 'values'"),
        (Source, "Source.take"),
        (Table, "Table.add: field 'row'"),
    ],
)
async def test_a_type_parameter_of_a_method_is_refused_as_such(serve, cls, place):
    with pytest.raises(InvalidSetting, match=f"{place}: the type variable T has no value; in a job or a method"):
        async with serve(cls):
            pass


@pytest.mark.parametrize("name", ["unannotated", "misspelled", "_private"])
async def test_attribute_that_would_not_be_stored_fails_the_turn(serve, name):
    async with serve(partial(Runner, lambda state: setattr(state, name, 1))) as entities:
        with pytest.raises(InvalidState, match=f"'{name}' is not an annotated field"):
            await entities.ref(Runner, "a").ask(Write(""))


async def test_state_may_have_cached_properties(serve):
    async with serve(partial(Runner, lambda state: state.cached)) as entities:
        assert await entities.ref(Runner, "a").ask(Write("")) == 7


async def test_default_state_has_the_types_of_a_loaded_one(serve):
    async with serve(partial(Runner, lambda state: state.counts["missing"])) as entities:
        with pytest.raises(ActorCrashed, match="KeyError"):
            await entities.ref(Runner, "a").ask(Write(""))
