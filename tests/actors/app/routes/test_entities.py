"""Requests to an entity."""

from uuid import uuid4

import pytest
import trio

from actors import ActorCrashed, MessageRefused
from actors.node import NotSerializable

from ._routes import on
from ._shop import Add, Call, Echo, Order

pytestmark = on(but=["connection"])  # A request takes no connection.


def test_requests_apply_in_order_and_ask_returns_the_reply(route):
    counter = route.counter("\0 \ud800")
    assert [counter.ask(Add()), counter.send(Add(10)), counter.ask(Add())] == [1, None, 12]


def test_a_request_id_applies_once_and_belongs_to_one_message_type(route):
    counter = route.counter()
    assert [counter.ask(Add(), request_id=id) for id in ("x", "x", "y")] == [1, 1, 2]
    with pytest.raises(ValueError, match="already used for Add"):
        counter.ask(Echo(b""), request_id="x")


def test_an_error_of_the_handler_reaches_the_caller_and_rolls_back(route):
    counter = route.counter()
    with pytest.raises(ActorCrashed, match="raised KeyError: 'planned'"):
        counter.ask(Add(fails=True))
    assert counter.ask(Add(0)) == 0


def test_a_request_that_times_out_rolls_back(route):
    counter = route.counter()
    with pytest.raises(trio.TooSlowError):
        counter.ask(Add(sleep=3600), timeout=0.03)
    assert counter.ask(Add(0)) == 0


def test_the_states_with_a_prefix_are_listed_in_the_order_of_their_keys(route):
    prefix = uuid4().hex
    for amount, name in enumerate(["/é", "/a", "0"], 1):
        route.counter(prefix + name).send(Add(amount))
    listed = route.call(Call("counter", {}, "states", kwargs={"prefix": prefix + "/"}))
    assert [(key[32:34], state) for key, state in listed] == [("/a", 2), ("/é", 1)]


def test_a_message_without_a_handler_is_refused(route):
    with pytest.raises(MessageRefused):
        route.counter().send(Order("tea"))


def test_a_message_and_its_reply_may_have_1_mb(route):
    counter, data = route.counter(), b"x" * 999_980
    assert counter.ask(Echo(data)) == data
    with pytest.raises(NotSerializable, match="exceeds the limit of 1000000 bytes"):
        counter.ask(Echo(data * 2))
