"""A caller in another process gets a copy of the exception that a handler has declared."""

from uuid import UUID

import pytest
import trio

from actors import Actor, ActorCrashed, ActorStopped, Child, method, one_for_one
from actors.node import RemoteFailure, in_process
from actors.node._remoting import _declared_errors
from actors.testing import eventually, open_test_system
from tests.actors._systems import outcome_of, supervised
from tests.actors.node._declaring import (
    EXACT,
    Count,
    Declined,
    FailLater,
    OutOfStock,
    Raise,
    RaiseAnything,
    Reason,
    Shop,
    ShopError,
    UnprintableError,
)
from tests.actors.node._pair import open_pair


async def exported_shop(pair):
    pair.b.export(await supervised(pair.there, Shop), "shop")
    return await pair.find("shop", Shop)


async def assert_exact_copies(ref):
    for name, make in EXACT.items():
        original, copy = make(), await outcome_of(ref.ask, Raise(name))
        assert (type(copy), copy.args, vars(copy)) == (type(original), original.args, vars(original))
        assert str(copy) == str(original)
        assert "_declaring.py" in copy.__cause__.trace
    assert await ref.ask(Count()) == len(EXACT)


def unreceived(caplog):
    return [type(record.exc_info[1]) for record in caplog.records if "no caller received it" in record.getMessage()]


async def test_copy_has_the_class_arguments_and_attributes(autojump_clock):
    async with open_pair() as pair:
        await assert_exact_copies(await exported_shop(pair))


async def test_annotated_attributes_keep_their_types(autojump_clock):
    async with open_pair() as pair:
        with pytest.raises(Declined) as caught:
            await (await exported_shop(pair)).ask(Raise("attrs"))
    assert caught.value.args == (caught.value.reason, caught.value.order) == (Reason.SOLD_OUT, UUID(int=7))


async def test_exception_keeps_its_class_if_its_values_cannot_be_sent(autojump_clock):
    async with open_pair() as pair:
        ref = await exported_shop(pair)
        names = ["lock", "long", "many", "surrogate", "pydantic"]
        errors = {name: await outcome_of(ref.ask, Raise(name)) for name in names}
        assert await ref.ask(Count()) == len(names)
    assert [type(error) for error in errors.values()] == [ShopError, KeyError, ShopError, KeyError, ValueError]
    assert errors["lock"].code == 3
    assert "_thread.lock" in errors["lock"].lock
    assert "only their repr: lock" in errors["lock"].__notes__[0]
    assert str(errors["many"]) == "with attributes"
    assert "valid integer" in str(errors["pydantic"])


async def test_large_exception_keeps_what_fits_and_names_the_rest(autojump_clock):
    async with open_pair() as pair:
        ref = await exported_shop(pair)
        names = ["large", "large arguments", "many arguments", "many"]
        large, arguments, numbers, many = [await outcome_of(ref.ask, Raise(name)) for name in names]
    assert (str(large), large.code, large.page2, hasattr(large, "page3")) == ("with attributes", 3, "x" * 8002, False)
    assert large.__notes__[0] == "from the shop"
    assert large.__notes__[1].endswith("dropped: page3, page4")
    assert arguments.args == ("x" * 8000, "x" * 8001, "x" * 8002, "...", "...", 3)
    assert arguments.code == 3
    assert arguments.__notes__[0].endswith("dropped: args[3], args[4], page")
    assert numbers.args == tuple(range(100))
    assert numbers.__notes__[0].endswith("dropped: args[100:]")
    dropped = many.__notes__[0].partition("dropped: ")[2].split(", ")
    assert {*vars(many), *dropped} == {"__notes__", *(f"field{number}" for number in range(100))}


async def test_copy_has_its_text_even_if_its_class_cannot_format_it(autojump_clock):
    async with open_pair() as pair:
        ref = await exported_shop(pair)
        for _ in range(2):
            with pytest.raises(UnprintableError) as caught:
                await ref.ask(Raise("unprintable"))
            assert str(caught.value) == "locked: False"


async def test_undeclared_exceptions_and_errors_of_other_requests_stay_remote_failures(autojump_clock):
    async with open_pair() as pair:
        ref = await exported_shop(pair)
        assert type(await outcome_of(ref.ask, FailLater())) is RemoteFailure
        assert type(await outcome_of(ref.ask, RaiseAnything("not delivered"))) is RemoteFailure
        assert "Actor /other is stopping" in (await outcome_of(ref.ask, RaiseAnything("stopped"))).text
        assert type(await outcome_of(ref.ask, RaiseAnything("group"))) is KeyError
        assert type(await outcome_of(ref.ask, RaiseAnything("undeclared"))) is ZeroDivisionError
        with pytest.raises(ActorCrashed):
            await ref.ask(Raise("undeclared"))


@pytest.mark.parametrize(
    ("classes", "expected"),
    [
        (("elsewhere.Unknown", "tests.actors.node._declaring.ShopError"), ShopError),
        (("subprocess.SubprocessError",), RemoteFailure),
        (("builtins.SystemExit", "builtins.print"), RemoteFailure),
    ],
)
async def test_peer_can_name_only_declared_and_built_in_exceptions(autojump_clock, monkeypatch, classes, expected):
    encoded = _declared_errors.DeclaredError(classes, (), {})
    monkeypatch.setattr("actors.node._remoting._error_codec.encode_declared", lambda error, message, pickles: encoded)
    async with open_pair() as pair:
        assert type(await outcome_of((await exported_shop(pair)).ask, Raise("key"))) is expected


@pytest.mark.parametrize("is_proxy", [False, True])
async def test_exception_after_a_tell_is_logged_once(autojump_clock, caplog, is_proxy):
    async with open_pair(b_grants={"a": ["spawn", "stop"]}) as pair:
        pair.b.allow(Shop)
        ref = await (pair.here.spawn(pair.a.remote(Shop, at="b")) if is_proxy else exported_shop(pair))
        ref.tell(Raise("constructor"))
        ref.tell(RaiseAnything("stopped"))
        assert await ref.ask(Count()) == 2
    assert unreceived(caplog) == [OutOfStock, RemoteFailure if is_proxy else ActorStopped]


async def test_child_process_keeps_its_state_and_no_exception_is_lost(caplog, tmp_path):
    async with open_test_system(shutdown_within=60) as system:
        supervision = await system.supervise(one_for_one(max_restarts=0))
        ref = await supervision.start(Child(in_process(Shop)))
        await assert_exact_copies(ref)
        ref.tell(Raise("constructor"))
        await ref.ask(Count())
        assert unreceived(caplog) == [OutOfStock]
        async with trio.open_nursery() as nursery:  # The child is blocked, and replies before it sees the cancellation.
            nursery.start_soon(ref.ask, Raise("key", blocks_with=str(marker := tmp_path / "blocked")))
            await eventually(marker.exists, within=60)
            nursery.cancel_scope.cancel()
        marker.unlink()
        await eventually(lambda: unreceived(caplog) == [OutOfStock, KeyError], within=60)


async def test_plain_attribute_reaches_a_peer_that_cannot_evaluate_its_annotation(autojump_clock, monkeypatch):
    class Late(Exception):
        days: list[int]

    class Courier(Actor):
        @method(raises=Late)
        def deliver(self) -> None:
            error = Late()
            error.days = [3]
            raise error

    at_sender = [_declared_errors.inherited_annotations(Late)]
    monkeypatch.setattr(_declared_errors, "inherited_annotations", lambda _: at_sender.pop() if at_sender else {})
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Courier), "courier")
        courier = await pair.a.find("courier", Courier, at="b")
        assert (await outcome_of(courier.ask, Courier.deliver())).days == [3]
    assert not at_sender
