"""A value reaches a child process, and returns from it, as `pickle` copies it."""

import pickle
import socket
from collections import Counter, OrderedDict, UserDict, defaultdict
from datetime import UTC, timedelta, timezone
from functools import partial
from http import HTTPStatus
from zoneinfo import ZoneInfo

import numpy as np
import pytest
import requests
import trio
from hypothesis import Phase, example, given, settings, strategies as st
from hypothesis.extra.numpy import array_shapes, arrays

from actors.node import in_process
from actors.testing import eventually, open_test_system
from tests._scale import scaled
from tests.actors.node._exact_actors import (
    MISSING,
    SETTINGS,
    Commit,
    Deposit,
    Done,
    Order,
    Receiver,
    Sampler,
    Tally,
    Topic,
    account,
    cached,
    describe,
)
from tests.actors.node._pickled_actors import Plain
from tests.actors.node._value_actors import Point

pytestmark = pytest.mark.system

LONG = 60.0


@pytest.fixture
async def system():
    async with open_test_system(shutdown_within=LONG) as system:
        yield system


@pytest.fixture
async def receiver(system):
    return await system.spawn(in_process(Receiver))


# -- the comparison with pickle


def pickled(value):
    return pickle.loads(pickle.dumps(value))


def viewed(extra, views):
    topic = Topic(parents=[], extra=extra)
    topic._views = views
    return topic


def history(parents):
    """Return the last of the commits, each of which has the parents that a list of numbers selects."""
    commits = [Commit(0, [])]
    for numbers in parents:
        commits.append(Commit(len(commits), [commits[number % len(commits)] for number in numbers]))
    return commits[-1]


def containers(items):
    lists, mappings = st.lists(items, max_size=3), st.dictionaries(st.text("abc", max_size=2), items, max_size=3)
    classes = st.sampled_from([dict, OrderedDict, UserDict, partial(defaultdict, list)])
    return st.one_of(
        lists,
        lists.map(tuple),
        items.map(lambda item: [item, item]),
        st.builds(lambda cls, content: cls(content), classes, mappings),
        items.map(Plain),
        st.builds(cached, lists, items),
        st.builds(viewed, items, NUMBERS),
    )


NUMBERS = st.integers(-1000, 1000)
ZONES = st.sampled_from([None, UTC, timezone(timedelta(hours=9), "JST"), ZoneInfo("Europe/Berlin")])
ARRAYS = arrays(st.sampled_from(["f8", "i2", "?"]), array_shapes(max_side=3))
LEAVES = st.one_of(
    *(st.none(), st.booleans(), st.integers(), st.floats(), st.text(max_size=3), st.binary(max_size=3)),
    *(st.fractions(), st.decimals(), st.uuids(), st.datetimes(timezones=ZONES), st.sampled_from(HTTPStatus)),
    *(st.frozensets(NUMBERS), st.text("abc").map(Counter), NUMBERS.map(np.int64), ARRAYS, ARRAYS.map(np.transpose)),
    *(NUMBERS.map(account), NUMBERS.map(Tally), st.builds(Sampler), st.builds(Point, NUMBERS, NUMBERS)),
    st.lists(st.lists(st.integers(0, 9), max_size=3), max_size=8).map(history),
)
ANYTHING = st.recursive(LEAVES, containers, max_leaves=6)


async def run_examples(test):
    """Run a Hypothesis test in a thread, so that all its examples use one child process."""
    await trio.to_thread.run_sync(test)


async def test_messages_replies_and_exceptions_arrive_as_pickle_copies_them_whatever_their_annotations(receiver):
    ask = partial(trio.from_thread.run, receiver.ask)

    @given(ANYTHING, ANYTHING)
    @example(history([[number, number] for number in range(5)]), "7")
    @example((cached((1,), "cache"),), account(250))
    def compare(first, second):
        assert ask(Receiver.take(first, first, second)) == describe(pickled((first, first, second)))
        assert ask([first, second]) == describe(pickled([first, second]))
        message = Deposit(first)
        message.note = second
        assert ask(message) == describe(pickled(message))

        expected = describe(pickled(pickled(first)))
        assert describe(ask(Receiver.give(pickle.dumps(first)))) == expected
        with pytest.raises(ValueError) as raised:
            ask(Receiver.fail(pickle.dumps(first)))
        assert describe(*raised.value.args) == expected

    await run_examples(compare)


async def test_arguments_arrive_as_pickle_copies_them(system):
    async def start(*arguments):
        receiver = await system.spawn(in_process(Receiver), *arguments)
        arrived = await receiver.ask(Receiver.get_arguments())
        await receiver.stop()
        return arrived

    @settings(max_examples=scaled(2, 6), phases=[Phase.explicit, Phase.generate])  # Each one starts a process.
    @given(ANYTHING, ANYTHING)
    @example([Counter("a"), np.int64(1), account(250)], (cached((1,), "cache"),))
    def compare(loose, rows):
        assert trio.from_thread.run(start, loose, rows) == describe(pickled((loose, rows)))

    await run_examples(compare)


# -- what pickle alone does not do


async def test_sentinel_default_keeps_its_identity_and_a_changed_default_its_content(system, monkeypatch):
    receiver = await system.spawn(in_process(partial(Receiver, rows=[])))  # The partial fills in the other defaults.
    assert await receiver.ask(Receiver.get_defaults()) == (True, 7)
    assert await receiver.ask(Receiver.use_defaults()) == (True, 7, "default")
    assert await receiver.ask(Receiver.use_defaults(MISSING, key=int)) == (True, 0, "default")
    monkeypatch.setattr(SETTINGS, "name", "changed")
    assert await receiver.ask(Receiver.use_defaults(object(), settings=SETTINGS)) == (False, 7, "changed")


async def test_ref_in_a_pickled_dataclass_takes_its_messages(system, receiver):
    async def collect(inbox):
        async for message in inbox:
            received.append(message)  # noqa: PERF401 (the test reads it meanwhile)

    received, order = [], Order(await system.spawn(collect))
    order.balance = 250
    await receiver.ask(Receiver.complete(order))
    await eventually(lambda: received, within=LONG)
    assert received == [Done(250)]


async def test_exception_that_wraps_another_keeps_its_text_and_can_be_sent_on(receiver):
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        port = not_listening.getsockname()[1]
        with pytest.raises(requests.ConnectionError, match=f"host='127.0.0.1', port={port}") as raised:
            await receiver.ask(Receiver.fetch(f"http://127.0.0.1:{port}/"))
    assert type(raised.value) is type(pickled(raised.value)) is requests.ConnectionError
    assert "requests.exceptions.ConnectionError" in await receiver.ask([raised.value])


async def test_wrapped_exception_keeps_its_arguments_although_their_text_differs(receiver):
    with pytest.raises(RuntimeError) as raised:
        await receiver.ask(Receiver.wrap())
    text, order = raised.value.args[0].args
    assert (text, order.content) == ("bad order", 7)
