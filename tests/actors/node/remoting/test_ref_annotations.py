"""The messages that a sent ref accepts if its type is a union of calls, a protocol, a literal or `Any`."""

from typing import Annotated, Any, Generic, Literal, Protocol, TypeVar

import attrs
import pytest

from actors import Actor, Call, MessageRefused, Ref, Request, handles, method
from tests.actors.node._pair import open_pair

T = TypeVar("T")


class Reading:
    @method
    def read(self) -> None: ...


class Counting:
    @method
    def count(self) -> None: ...


class Ledger(Reading, Counting, Actor):
    @method
    def erase(self) -> None: ...


class Readable(Protocol):
    def read(self) -> None: ...


EVERYTHING = ["read", "count", "erase"]


async def granted_by(annotation, takes=None):
    """Return the methods of a ledger that a peer can call, after it has twice got the ref with this annotation."""

    @attrs.frozen
    class View(Request[annotation], Generic[T]): ...

    class Desk(Actor):
        @handles(View)
        async def view(self, msg):
            ledger = await self.context.spawn(Ledger)
            if takes is not None:
                pair.b.export(ledger, ledger.path, takes=takes)
            return ledger

    granted = []
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Desk), "desk")
        desk = await pair.find("desk", Desk)
        await desk.ask(View())
        ledger = await desk.ask(View())
        for name in EVERYTHING:
            try:
                await ledger.ask(getattr(Ledger, name)())
            except MessageRefused:
                continue
            granted.append(name)
    return granted


@pytest.mark.parametrize(
    ("protocol", "granted"),
    [
        (Call[Reading | Counting], ["read", "count"]),
        (Call[Reading | None] | bytes, ["read"]),
        (Call[Annotated[Counting, "note"]], ["count"]),
        (Call[Readable], []),
        (Literal["ping"], []),
    ],
    ids=str,
)
async def test_a_ref_grants_only_what_its_type_names(caplog, protocol, granted):
    assert await granted_by(Ref[protocol]) == granted
    assert "any message" not in caplog.text


@pytest.mark.parametrize("annotation", [Ref, Ref[Any], Ref[object]], ids=str)
async def test_a_ref_for_any_message_needs_no_warning(caplog, annotation):
    assert await granted_by(annotation) == EVERYTHING
    assert "any message" not in caplog.text


@pytest.mark.parametrize("protocol", [Readable, Readable | bytes, Call[Any], Call[Reading | Any], Call[T]], ids=str)
async def test_a_type_that_cannot_be_checked_grants_everything_with_one_warning(caplog, protocol):
    assert await granted_by(Ref[protocol]) == EVERYTHING
    assert caplog.text.count("Node 'a' can send any message to actor") == 1


async def test_an_export_that_restricts_the_actor_needs_no_warning(caplog):
    assert await granted_by(Ref[Readable], takes=[Call[Reading]]) == ["read"]
    assert "any message" not in caplog.text


async def test_an_export_can_take_the_calls_of_a_union():
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Ledger), "ledger", takes=[Call[Reading | Counting]])
        ledger = await pair.find("ledger", Ledger)
        assert await ledger.ask(Ledger.count()) is None
        with pytest.raises(MessageRefused):
            await ledger.ask(Ledger.erase())


async def test_within_a_process_the_calls_of_a_union_require_and_refuse_nothing(system):
    class Partial(Reading, Actor[Call[Reading | Counting]]):
        @method
        def size(self) -> int:
            return 7

    assert await (await system.spawn(Partial)).ask(Partial.size()) == 7
