"""A value reaches a child process as `pickle` copies it, apart from what the docstring of `in_process` states."""

from __future__ import annotations

import json
import os
import pickle
import socket
import threading
from collections import Counter, OrderedDict, UserDict, defaultdict
from datetime import date
from fractions import Fraction
from functools import partial

import attrs
import numpy as np
import pytest
import requests
import trio
from hypothesis import Phase, example, given, settings, strategies as st
from werkzeug.datastructures import MultiDict

from actors.node import NotSerializable, in_process
from actors.node._remoting._conversions import Conversions
from actors.testing import eventually, open_test_system
from tests._scale import scaled
from tests.actors.node._exact_actors import (
    Account,
    Batch,
    Cached,
    Commit,
    Delegating,
    Deposit,
    Done,
    Failure,
    Model,
    Order,
    Output,
    Owner,
    PydanticSampler,
    Receiver,
    RepeatableSampler,
    Sampler,
    Samplers,
    Slotted,
    SlottedSampler,
    Tally,
    Topic,
    Visit,
    account,
    cached,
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


def describe(value, seen=None):
    """Return the classes, contents and attributes of a value. With `seen`, also which of its objects are shared."""
    cls = type(value)
    if seen is not None and isinstance(value, list | dict | Plain | Account | Cached | Commit | Tally):
        if id(value) in seen:
            return "shared", seen[id(value)]
        seen[id(value)] = len(seen)
    if isinstance(value, dict | UserDict):
        items = [(key, describe(item, seen)) for key, item in value.items()]
        return cls, getattr(value, "default_factory", None), items
    if isinstance(value, list | tuple):
        return cls, [describe(item, seen) for item in value]
    if isinstance(value, Plain | Account | Cached | Commit | Tally):
        state = attrs.asdict(value, recurse=False) if cls is Tally else vars(value)
        return cls, {name: describe(item, seen) for name, item in state.items()}
    return cls, value


def pickled(value):
    return pickle.loads(pickle.dumps(value))


def as_plain_data(value):
    """Apply the conversions that the docstring states for plain data. Raises `TypeError` for any other value."""
    if isinstance(value, np.generic):
        return value.item()
    if isinstance(value, list):
        return [as_plain_data(item) for item in value]
    if isinstance(value, dict | UserDict):
        converted = {} if isinstance(value, UserDict) else value.copy()
        for key, item in value.items():
            converted[key] = as_plain_data(item)
        return converted
    if value is None or type(value) in (bool, int, float, str, bytes):
        return value
    raise TypeError


def assert_same(arrived, sent):
    assert describe(arrived, {}) == describe(pickled(sent), {})


def assert_unannotated(arrived, sent, *, may_be_exact=False):
    try:
        expected = as_plain_data(sent)
    except TypeError:
        assert_same(arrived, sent)
    else:
        assert describe(arrived) in [describe(expected), *([describe(sent)] if may_be_exact else [])]


def assert_initialized_again(arrived, rows):
    assert describe(arrived) == describe([Cached(list(row.numbers)) for row in rows])


def history(parents):
    """Return the last of the commits, each of which has the parents that a list of numbers selects."""
    commits = [Commit(0, [])]
    for numbers in parents:
        commits.append(Commit(len(commits), [commits[number % len(commits)] for number in numbers]))
    return commits[-1]


def sequences(items):
    lists = st.lists(items, max_size=3)
    return lists | lists.map(tuple)


def containers(items):
    mappings = st.dictionaries(st.text("abc", max_size=2), items, max_size=3)
    classes = st.sampled_from([dict, OrderedDict, UserDict, partial(defaultdict, list)])
    twice = items.map(lambda item: [item, item])
    return st.lists(items, max_size=3) | twice | st.builds(lambda cls, content: cls(content), classes, mappings)


NUMBERS = st.integers(-1000, 1000)
SCALARS = st.none() | st.booleans() | NUMBERS | st.floats(allow_nan=False) | st.text(max_size=3) | st.binary(max_size=3)
LEAVES = SCALARS | NUMBERS.map(np.int64) | st.text("abc").map(Counter)
ACCOUNTS = NUMBERS.map(account)
ROWS = st.builds(cached, sequences(NUMBERS), SCALARS)
COMMITS = st.lists(st.lists(st.integers(0, 9), max_size=3), max_size=8).map(history)
OBJECTS = ACCOUNTS | ROWS | COMMITS | NUMBERS.map(Tally) | st.fractions() | st.builds(Point, NUMBERS, st.just(0.5))
PLAIN_DATA = st.recursive(LEAVES, containers, max_leaves=6)
ANYTHING = st.recursive(LEAVES | OBJECTS, lambda one: containers(one) | sequences(one) | one.map(Plain), max_leaves=6)


async def run_examples(test):
    """Run a Hypothesis test in a thread, so that all its examples use one child process."""
    await trio.to_thread.run_sync(test)


async def test_messages_and_replies_without_annotations_differ_from_pickle_only_as_stated(receiver):
    ask = partial(trio.from_thread.run, receiver.ask)

    @given(PLAIN_DATA | ANYTHING, PLAIN_DATA)
    @example([Counter("a"), np.int64(1), UserDict(a=[np.int64(2)])], [np.int64(3), UserDict()])
    @example([account(250), cached((1,), "cache"), Plain(np.int64(1))], None)
    def compare(value, neighbor):
        assert_unannotated(ask(Receiver.take_loose(value)).content[0], value)
        assert_unannotated(ask(Receiver.give_loose(Plain(value))), value)
        assert_same(ask(Receiver.take_loose(Plain(value))).content[0], Plain(value))
        assert_same(ask([Plain(value)]).content, [Plain(value)])
        first, second = ask(Receiver.take_loose(value, neighbor)).content
        assert_unannotated(first, value)
        assert_unannotated(second, neighbor, may_be_exact=True)

    await run_examples(compare)


async def test_messages_and_replies_with_annotations_differ_from_pickle_only_as_stated(receiver):
    ask = partial(trio.from_thread.run, receiver.ask)

    @given(PLAIN_DATA | ANYTHING, sequences(ACCOUNTS), sequences(ROWS), COMMITS)
    @example(Plain(cached((1,), "kept")), (account(250),), (cached((1,), "left"),), history([[0, 0]]))
    def compare(loose, accounts, rows, head):
        arrived = ask(Receiver.take(loose, accounts, rows)).content
        assert_unannotated(arrived[0], loose)
        assert_same(arrived[1], accounts)
        assert_initialized_again(arrived[2], rows)
        assert_initialized_again(ask(Receiver.take_rows(rows)).content[0], rows)
        assert_initialized_again(ask(list(rows)).content, rows)
        assert_same(ask(Receiver.take_commits(head)).content[0], head)
        assert_same(ask([head, *head.parents]).content, [head, *head.parents])
        assert_same(ask(list(accounts)).content, list(accounts))

        assert_same(ask(Receiver.give_accounts(Plain(accounts))), accounts)
        assert_initialized_again(ask(Receiver.give_rows(Plain(rows))), rows)
        assert_same(ask(Receiver.give_commit(Plain(head))), head)

    await run_examples(compare)


async def test_arguments_differ_from_pickle_only_as_stated(system):
    async def start(*arguments):
        receiver = await system.spawn(in_process(Receiver), *arguments)
        arrived = await receiver.ask(Receiver.get_arguments())
        await receiver.stop()
        return arrived.content

    @settings(max_examples=scaled(2, 6), phases=[Phase.explicit, Phase.generate])  # Each one starts a process.
    @given(PLAIN_DATA | ANYTHING, sequences(ACCOUNTS), sequences(ROWS))
    @example([Counter("a"), np.int64(1)], [account(250)], [cached((1,), "left")])
    def compare(loose, accounts, rows):
        arrived = trio.from_thread.run(start, loose, accounts, rows)
        assert_unannotated(arrived[0], loose)
        assert_same(arrived[1], accounts)
        assert_initialized_again(arrived[2], rows)

    await run_examples(compare)


# -- particular values


async def test_graph_keeps_its_shared_nodes_also_between_parameters(receiver):
    head = history([[number, number] for number in range(40)])  # A copy for each path would never finish.
    assert_same((await receiver.ask(Receiver.take_commits(head))).content[0], head)

    chain = history([[0], [1]])
    head, other = (await receiver.ask(Receiver.take_commits(chain, chain.parents[0]))).content
    assert head.parents[0] is other

    parents = [Commit(0, [])]
    head, _ = (await receiver.ask(Receiver.take_commits(Commit(3, [Commit(1, parents), Commit(2, parents)])))).content
    assert head.parents[0].parents is head.parents[1].parents

    root = Topic(parents=[])
    first, second = (await receiver.ask(Receiver.take_topic(Topic(parents=[root, root])))).parents
    assert first is second


async def test_tree_without_shared_nodes_is_still_checked_and_converted(receiver):
    head, _ = (await receiver.ask(Receiver.take_commits(Commit(1, (Commit(0, ()),))))).content
    assert head.parents[0].parents == []
    with pytest.raises(NotSerializable, match="this str value"):
        await receiver.ask(Receiver.take_commits(Commit("7", [])))


async def test_message_class_keeps_its_fields_with_init_false(receiver):
    message = Deposit(account(250))
    message.note = "rent"
    assert vars(await receiver.ask(message)) == {"owner": "rent", "balance": 250}
    assert await receiver.ask(Batch([account(1), account(2)])) == 3


async def test_value_that_is_pickled_for_a_field_with_init_false_is_still_checked(receiver):
    for message in Receiver.take(accounts=[Account(7)]), Deposit(Account(7)), [Account(7)]:
        with pytest.raises(NotSerializable, match="this int value"):
            await receiver.ask(message)
    with pytest.raises(NotSerializable, match=r"invalid reply.*this int value"):
        await receiver.ask(Receiver.give_accounts(Plain([Account(7)])))


async def test_value_that_is_pickled_to_avoid_a_loss_can_still_be_written_as_json(receiver):
    tally = await receiver.ask(Receiver.take_tally(Tally(np.int64(2), UserDict(a=np.float32(0.5)))))
    assert json.dumps(attrs.asdict(tally)) == '{"hits": 2, "extra": {"a": 0.5}, "double": 4}'


async def test_multidict_in_a_value_that_is_pickled_to_avoid_a_loss_becomes_the_declared_dict(receiver):
    arrived, _ = (await receiver.ask(Receiver.take_loose([MultiDict({"page": "1"}), Counter("a")]))).content
    assert_same(arrived, [{"page": "1"}, Counter("a")])

    visit = Visit(MultiDict({"host": "shop"}), MultiDict({"tag": "new"}))
    visit.size = 7
    arrived = (await receiver.ask(Receiver.take_visit(visit))).content
    assert_same(vars(arrived), {"headers": {"host": "shop"}, "query": {"tag": ["new"]}, "size": 7})


async def test_value_with_nothing_to_convert_is_pickled_without_a_walk(receiver, monkeypatch):
    monkeypatch.setattr(Conversions, "is_checked", lambda *_: pytest.fail("The walk takes longer than the pickle."))
    visit = Visit({}, {})
    visit.size = date(2020, 1, 1)
    assert (await receiver.ask(Receiver.take_visit(visit))).content == visit


async def test_counter_in_place_of_any_in_a_model_keeps_its_class(receiver):
    topic = await receiver.ask(Receiver.take_topic(Topic(parents=[], extra={"words": Counter("aa")})))
    assert_same(topic.extra, {"words": Counter("aa")})


async def test_what_pickle_refuses_is_sent_as_its_fields_and_the_rest_stays_exact(receiver, caplog):
    locked = cached([1], threading.Lock())
    holder, _ = (await receiver.ask(Receiver.take_loose(Plain([account(250), locked, account(3)])))).content
    assert_same(holder.content, [account(250), Cached([1]), account(3)])

    counts = {"words": Counter("a"), "sizes": defaultdict(lambda: 0, a=1)}
    assert_same((await receiver.ask(Receiver.take_loose(counts))).content[0], {**counts, "sizes": {"a": 1}})

    with_lock = account(threading.Lock())
    arrived = await receiver.ask(Receiver.take(Fraction(1, 2), [with_lock]))
    assert arrived.content == (Fraction(1, 2), [account(0)], None)
    assert not caplog.records


async def test_record_whose_copy_would_do_harm_or_fail_to_load_is_initialized_again(receiver):
    records = [Delegating("a"), Slotted(1), Failure(code=2)]
    assert (await receiver.ask(Receiver.take_loose(Plain(records)))).content[0].content == records
    owner = Owner("a")
    owner._pid = None
    assert (await receiver.ask(Receiver.give_loose(Plain(owner))))._pid == os.getpid()


async def test_record_whose_initializer_makes_a_resource_is_initialized_again(receiver, tmp_path):
    async def count_distinct(sampler):
        return len({await receiver.ask(Receiver.sample(sampler)) for _ in range(3)})

    for sampler in Sampler(1), SlottedSampler(), PydanticSampler(), Samplers():
        assert await count_distinct(sampler) == 3, sampler
    assert await count_distinct(RepeatableSampler(1)) == 1

    (path := tmp_path / "output").write_bytes(bytes(2))
    await receiver.ask(Receiver.fill(Output(str(path))))
    assert path.read_bytes() == b"\1\1"


async def test_data_that_replaces_what_the_initializer_made_is_kept(receiver):
    for data in np.arange(3), [Fraction(1, 2)], None, Fraction(1, 3), date(2020, 1, 1), account(250), bytearray(1):
        model = Model()
        model.learned = data
        model.history.append(Plain(1))
        arrived = await receiver.ask(Receiver.give_loose(Plain(model)))
        assert (repr(arrived.learned), arrived.history[0].content) == (repr(data), 1)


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
    assert type((await receiver.ask(Receiver.take_loose(raised.value))).content[0]) is requests.ConnectionError


async def test_wrapped_exception_keeps_its_arguments_although_their_text_differs(receiver):
    with pytest.raises(RuntimeError) as raised:
        await receiver.ask(Receiver.wrap())
    text, order = raised.value.args[0].args
    assert (text, order.content) == ("bad order", 7)
