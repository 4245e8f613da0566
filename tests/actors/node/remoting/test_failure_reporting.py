"""Remoting hides no failure, leaves no caller waiting forever, and retains no stopped actor."""

import fcntl
import gc
import logging
import os
import resource
import signal
import subprocess
import sys
import weakref

import attrs
import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    Child,
    Inbox,
    InvalidSetting,
    MessageRefused,
    Ref,
    Request,
    StartFailed,
    handles,
    one_for_one,
)
from actors.node import (
    Node,
    NodeActor,
    NodeLost,
    NodeSettings,
    NotDelivered,
    NotSerializable,
    RemoteFailure,
    in_process,
)
from actors.testing import open_test_system
from lifecycle._process._boot import end_with
from tests.actors.node._pair import Ask, Note, Recorder, Slowly, open_pair
from transport._framing._frame import Frame, Operation
from transport.link._settings import Identity
from transport.wire import ClassUnfit

MAY_SPAWN = {"a": ["spawn"]}


@attrs.frozen
class OldNote:
    text: str


@attrs.frozen
class Unanswerable(Request["Undefined"]):
    pass


class Worker(Actor[Note | Ask | Unanswerable]):
    @handles(Note)
    def note(self, msg: Note):
        return "ignored"

    @handles(Ask)
    def crash(self, msg: Ask) -> int:
        raise ValueError(os.fsdecode(b"file-\xff"))

    @handles(Unanswerable)
    def unanswerable(self, msg):
        pass


async def finishes_immediately(inbox: Inbox[Note]):
    inbox.ready()


async def undefined_parameter(inbox: Inbox[Note], limit: Undefined):  # noqa: F821
    pass


async def exported(pair, body=Recorder, **options):
    local = await (pair.there.spawn(body, []) if body is Recorder else pair.there.spawn(body))
    pair.b.export(local, "actor", **options)
    return local, await pair.find("actor", body)


def letters(system):
    return [(letter.message, letter.reason) for letter in system.dead_letters.recent]


@pytest.mark.parametrize("name", ["Note", "Unknown"])
async def test_undecodable_tell_is_a_dead_letter_and_a_warning(autojump_clock, caplog, name):
    async with open_pair() as pair:
        pair.a.messages.add(OldNote, name=name)
        pair.b.messages.add(Note, name="Note")
        local, ref = await exported(pair)
        for _ in range(50):
            ref.tell(OldNote("tea"))
        assert await ref.ask(Ask(1)) == 1
        assert pair.there.dead_letters.by_reason == {"undecodable": 50}
        assert pair.there.dead_letters.recent[0].message.name == name
        (warning,) = caplog.messages
        assert all(part in warning for part in ("'a'", local.path, name))


@pytest.mark.actor_system(unread_failures=MessageRefused)
async def test_tell_that_is_not_allowed_or_too_late_is_a_dead_letter(autojump_clock):
    async with open_pair() as pair:
        local, ref = await exported(pair, takes=[Ask])
        ref.tell(Note(1))
        await ref.ask(Ask(1))
        ref.tell(late := Note(2, bytes(1 << 20)))
        await local.stop()
        await trio.sleep(1)
        assert letters(pair.there) == [(Note(1), "refused"), (late, "stopped")]


@pytest.mark.parametrize("fenced", [False, True])
async def test_tell_still_queued_when_the_link_ends_is_a_dead_letter(autojump_clock, caplog, fenced):
    async with open_pair() as pair:
        _, ref = await exported(pair)
        queued = [Note(1, bytes(1 << 20)), Note(2)]
        for message in queued:
            ref.tell(message)
        pair.a.give_up("b", "fenced") if fenced else pair.cable.cut()
        await trio.sleep(5)
        assert letters(pair.here) == [(message, "disconnected") for message in queued]
        assert pair.here.dead_letters.recent[0].recipient == ref.path
        assert "Disconnected from node" in caplog.text


async def test_unserializable_tell_raises_while_reconnecting(autojump_clock):
    async with open_pair() as pair:
        _, ref = await exported(pair)
        pair.cable.cut()
        await trio.sleep(0.1)
        with pytest.raises(NotSerializable, match="field 'n'"):
            ref.tell(Note("one"))


@pytest.mark.parametrize("queue", ["send queue", "mailbox"])
async def test_ask_that_expired_before_its_deadline_was_extended_raises(autojump_clock, queue):
    async with open_pair() as pair, trio.open_nursery() as nursery:
        _, ref = await exported(pair)
        ref.tell(Slowly(1, 3.0))

        async def extend(scope):
            while not pair.a.home_.sessions["b"].asks:
                await trio.lowlevel.checkpoint()
            scope.deadline += 60
            if queue == "send queue":
                autojump_clock.jump(2)

        ref.tell(Note(1, bytes(1 << 20)))
        with trio.fail_after(1) as scope:
            nursery.start_soon(extend, scope)
            with pytest.raises(NotDelivered if queue == "send queue" else RemoteFailure, match="original deadline"):
                await ref.ask(Ask(1))


async def test_result_of_a_tell_through_a_proxy_is_ignored(autojump_clock):
    async with open_pair(b_grants=MAY_SPAWN) as pair:
        pair.b.allow(Worker)
        ref = await pair.here.spawn(pair.a.remote(Worker, at="b"))
        ref.tell(Note(1))
        assert (await ref.drain()).kind == "drained"
        assert letters(pair.here) == []


async def fails_to_flush(inbox: Inbox[Note]):
    if [message async for message in inbox]:
        raise OSError("disk full")


@pytest.mark.actor_system(unread_failures=OSError)
async def test_failed_cleanup_of_a_remote_actor_is_not_reported_as_drained(autojump_clock):
    async with open_pair(b_grants=MAY_SPAWN, unhealthy=True) as pair:
        pair.b.allow(fails_to_flush)
        child = Child(pair.a.remote(fails_to_flush, at="b"), name="writer", restart="transient")
        ref = (await pair.here.supervise(one_for_one(), child)).child("writer", fails_to_flush)
        ref.tell(Note(1))
        assert "disk full" in str((await ref.drain()).cause)
    assert not pair.here.report.is_healthy()


async def replies_late(inbox: Inbox[Ask]):
    async for message in inbox:
        await trio.sleep(5)
        inbox.reply(message, 1)


async def test_late_remote_reply_is_counted(autojump_clock):
    async with open_pair() as pair:
        _, ref = await exported(pair, replies_late)
        with trio.move_on_after(1):
            await ref.ask(Ask(1))
        await trio.sleep(10)
        assert pair.there.late_replies == 1


async def test_undefined_reply_or_parameter_type_is_named(autojump_clock):
    async with open_pair() as pair:
        _, ref = await exported(pair, Worker)
        with pytest.raises(NotSerializable, match=r"\(answer\).*Undefined"):
            await ref.ask(Unanswerable())
        with pytest.raises(ClassUnfit, match="field 'limit'"):
            pair.b.allow(undefined_parameter)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_error_text_that_is_not_utf8_reaches_the_asker(autojump_clock, caplog):
    caplog.set_level("CRITICAL", "tenure")  # pytest-xdist cannot send a captured log that contains a surrogate
    async with open_pair(b_grants=MAY_SPAWN) as pair:
        pair.b.allow(Worker)
        ref = await pair.a.spawn_on("b", Worker)
        with trio.fail_after(5), pytest.raises(ActorCrashed) as caught:
            await ref.ask(Ask(1))
        assert caught.value.cause.text == r"file-\udcff"


async def test_invalid_control_frames_neither_crash_the_node_nor_hang_the_asker(autojump_clock):
    async with open_pair() as pair, trio.open_nursery() as nursery:
        _, ref = await exported(pair)

        async def send_invalid_frames():
            await trio.sleep(1)
            for operation in (Operation.SPAWN, Operation.ERROR):
                pair.b.home_.sessions["a"].link.press(Frame(operation, id=2, meta=b"\xc1"))

        nursery.start_soon(send_invalid_frames)
        with trio.fail_after(10), pytest.raises(RemoteFailure, match="cannot be decoded"):
            await ref.ask(Slowly(1, 2.0))
        assert await ref.ask(Ask(1)) == pair.a.starts == 1


async def test_ref_of_a_spawned_actor_that_finishes_immediately_stops(autojump_clock):
    async with open_pair(b_grants=MAY_SPAWN) as pair:
        pair.b.allow(finishes_immediately)
        refs = [await pair.a.spawn_on("b", finishes_immediately) for _ in range(10)]
        await trio.sleep(1)
        assert not any(ref.alive for ref in refs)


async def test_refs_are_lost_even_if_the_keeper_is_killed(autojump_clock):
    async with open_pair(plugged=False) as pair, open_test_system() as system, trio.open_nursery() as nursery:
        node = Node(NodeSettings("c"))
        keeper = await system.spawn(NodeActor, node)
        cable = type(pair.cable)(nursery, node, pair.b, sockets=False)
        cable.plug()
        pair.b.export(await pair.there.spawn(Worker), "actor")
        ref = await node.find("actor", Worker, at="b")
        cable.cut()
        await keeper.kill()
        await trio.sleep(5)
        assert not ref.alive


@pytest.mark.actor_system(unread_failures=NodeLost)
async def test_proxy_that_waits_for_a_lost_node_can_be_stopped(autojump_clock):
    async with open_pair(b_grants=MAY_SPAWN) as pair:
        pair.b.allow(Worker)
        child = Child(pair.a.remote(Worker, at="b"), name="worker", restart="transient")
        ref = (await pair.here.supervise(one_for_one(), child)).child("worker", Worker)
        pair.cable.cut()
        await trio.sleep(10)
        with trio.fail_after(1):
            assert (await ref.stop()).kind == "stopped"


async def test_second_keeper_of_a_node_fails_to_start(autojump_clock):
    async with open_pair() as pair:
        with pytest.raises(StartFailed, match="already running"):
            await pair.here.spawn(NodeActor, pair.a)
        assert pair.a.is_running


async def test_nodes_retain_no_stopped_actors(autojump_clock):
    async with open_pair(b_grants=MAY_SPAWN) as pair:
        pair.b.allow(Worker)
        refs = [await pair.a.spawn_on("b", Worker, name=f"churn{n}") for n in range(20)]
        every_ref = (one for one in gc.get_objects() if issubclass(type(one), Ref))
        tracked = [weakref.ref(one) for one in every_ref if "/churn" in one.path]
        assert len(tracked) == 40
        while refs:
            await refs.pop().stop()
        await trio.sleep(1)
        gc.collect()
        assert sum(one() is not None for one in tracked) <= 1  # A supervisor's loop may still hold its last message.


async def test_token_may_be_text(autojump_clock):
    token = "sixteen characters or more"
    assert Identity("a", token=token).token == token.encode()
    with pytest.raises(InvalidSetting, match="token"):
        NodeSettings("a", token=None)
    async with open_pair(a_token=token, b_token=token.encode()) as pair:
        assert pair.a.others == ("b",)


async def test_actor_process_starts_with_a_brace_style_log_format(monkeypatch):
    monkeypatch.setattr(logging.root.handlers[0], "formatter", logging.Formatter("{message}", style="{"))
    async with open_test_system(shutdown_within=60) as system:
        assert (await system.spawn(in_process(Worker))).alive


@pytest.mark.parametrize("setup", ["pass", "vars(fcntl).pop('F_SETSIG', None)"], ids=["native", "portable"])
def test_actor_process_exits_with_its_parent_without_linux_calls(setup):
    reader, writer = os.pipe()
    high = fcntl.fcntl(reader, fcntl.F_DUPFD, min(1100, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 1))
    start = f"runpy.run_path({end_with.__code__.co_filename!r})[{end_with.__name__!r}]({high})"
    command = [sys.executable, "-uc", f"import fcntl, runpy, time; {setup}; {start}; print(); time.sleep(30)"]
    with subprocess.Popen(command, pass_fds=[high], stdout=subprocess.PIPE, start_new_session=True) as child:
        assert child.stdout.readline()
        for descriptor in (reader, high, writer):
            os.close(descriptor)
    assert child.returncode == -signal.SIGKILL
