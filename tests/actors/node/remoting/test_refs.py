"""Remote refs behave like local refs."""

import random
from typing import Any

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked
from xxhash import xxh3_64_intdigest

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    ActorTypeMismatch,
    Call,
    Child,
    Exit,
    Group,
    Inbox,
    Mailbox,
    MailboxFull,
    MessageDropped,
    MessageRefused,
    Ref,
    Request,
    handles,
    method,
    one_for_one,
)
from actors.node import NodeActor, NotExported, NotGranted, NotSerializable, RemoteFailure
from actors.node._remoting._remote_cell import WINDOW
from tests.actors._systems import Doer, DoNow, outcome_of
from tests.actors.node._pair import (
    Ask,
    Crash,
    Fail,
    Note,
    Pair,
    Recorder,
    Return,
    Slowly,
    Watch,
    WrongAnswer,
    open_pair,
)


async def recorder(pair: Pair, log: list[Any], **options: Any) -> Ref[Any]:
    """Return a remote ref to a new recorder."""
    ref = await pair.there.spawn(Recorder, log, name="recorder", **options)
    pair.b.export(ref, "recorder")
    found: Ref[Any] = await pair.find("recorder", Recorder)
    return found


async def test_messages_arrive_in_the_order_in_which_they_were_sent(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        ref = await recorder(pair, log)
        assert (ref.path, ref.name, ref.alive, ref.generation) == ("//b/recorder", "recorder", True, 1)
        ref.tell(Note(1))
        await ref.send(Note(2))
        assert await ref.ask(Ask(3)) == 3
        assert log == [1, 2, 3]


async def test_large_messages_keep_the_order_too(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        ref = await recorder(pair, log)
        for n in range(40):
            ref.tell(Note(n, bytes(300_000 if n % 4 == 1 else 10)))
            if n % 10 == 5:
                await trio.sleep(0.1)
        assert await ref.ask(Ask(40)) == 40
        assert log == list(range(41))


async def test_the_same_actor_has_one_ref(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        assert await recorder(pair, []) is await pair.find("recorder", Recorder)


async def test_abandoned_remote_request_is_not_handled(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        ref = await recorder(pair, log)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.ask, Slowly(1, 10))
            await trio.sleep(1)
            with trio.move_on_after(2):
                await ref.ask(Ask(2))
        assert await ref.ask(Ask(3)) == 3
        assert log == [1, -1, 3]


async def test_cancelling_an_ask_cancels_its_handler(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        ref = await recorder(pair, log)
        with trio.move_on_after(1):
            await ref.ask(Slowly(1, 10))
        started = trio.current_time()
        assert await ref.ask(Ask(2)) == 2
        assert trio.current_time() - started < 0.1
        assert log == [1, 2]


async def test_remote_errors_match_local_errors(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        supervision = await pair.there.supervise(one_for_one(), Child(Recorder, [], name="recorder"))
        pair.b.export(supervision.child("recorder", Recorder), "recorder")
        ref = await pair.find("recorder", Recorder)
        with pytest.raises(ActorCrashed) as crashed:
            await ref.ask(Fail())
        cause = crashed.value.cause
        assert crashed.value.path == "//b/recorder"
        assert isinstance(cause, RemoteFailure)
        assert (cause.kind, cause.text) == ("Crash", "as it was told")
        assert "fail" in cause.trace
        assert await ref.ask(Ask(1)) == 1  # the ref stays valid across the restart


async def test_unserializable_reply_fails_only_its_request(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        ref = await recorder(pair, [])
        with pytest.raises(NotSerializable, match="reply"):
            await ref.ask(WrongAnswer())
        assert await ref.ask(Ask(1)) == 1


async def test_unserializable_message_raises_at_sender(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        doer = await pair.there.spawn(Doer, name="doer")
        pair.b.export(doer, "doer")
        ref = await pair.find("doer", Doer)
        with pytest.raises(NotSerializable, match="fn"):
            ref.tell(DoNow(print))
        with pytest.raises(NotSerializable, match="fn"):
            await ref.ask(DoNow(print))


class Archive(Actor[Call["Archive"]]):
    @method
    def store(self, data: bytes) -> None: ...


async def test_a_full_link_is_not_called_a_full_mailbox(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Archive), "archive")
        ref = await pair.find("archive", Archive)
        with pytest.raises(MailboxFull, match=r"connection to the process of \S+ is full") as full:
            for _ in range(WINDOW):
                ref.tell(Archive.store(bytes(100_000)))
        assert 0 < full.value.depth < WINDOW
        await ref.ask(Archive.store(b""))


async def test_full_remote_mailbox_applies_backpressure(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        ref = await recorder(pair, log, mailbox=Mailbox(limit=10))
        other = await pair.there.spawn(Recorder, [], name="other")
        pair.b.export(other, "other")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.ask, Slowly(1, 60))
            await trio.sleep(1)
            for n in range(WINDOW - 1):
                ref.tell(Note(n + 2))
            with pytest.raises(MailboxFull, match=f"{WINDOW} messages, limit {WINDOW}"):
                ref.tell(Note(0))
            with trio.move_on_after(1) as waited:
                await ref.send(Note(0))
            assert waited.cancelled_caught
            assert await (await pair.find("other", Recorder)).ask(Ask(1)) == 1  # others are not held up
            nursery.start_soon(ref.send, Note(WINDOW + 1))
        assert await ref.ask(Ask(-5)) == -5
        assert log == [1, -1, *range(2, WINDOW + 2), -5]


async def test_abandoned_requests_release_credit(autojump_clock: trio.abc.Clock) -> None:
    """Abandon more requests than the window holds, both behind a full mailbox and in flight."""
    async with open_pair() as pair:
        ref = await recorder(pair, [], mailbox=Mailbox(limit=1))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.ask, Slowly(1, 60))
            await trio.sleep(1)
            for _ in range(3):
                with trio.move_on_after(1):
                    async with trio.open_nursery() as askers:
                        for n in range(WINDOW - 10):
                            askers.start_soon(ref.ask, Ask(n))
        with trio.fail_after(1):
            assert await ref.ask(Ask(5)) == 5


async def test_remote_mailbox_overflow_policy_applies(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        rejecting = await recorder(pair, log, mailbox=Mailbox(limit=1, policy="reject"))
        dropping = await pair.there.spawn(Recorder, log, mailbox=Mailbox(limit=1, policy="drop_oldest"))
        pair.b.export(dropping, "dropping")
        for ref, error in ((rejecting, MailboxFull), (await pair.find("dropping", Recorder), MessageDropped)):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(ref.ask, Slowly(1))
                await wait_all_tasks_blocked()
                outcomes: list[Any] = []

                async def ask(n: int, ref: Ref[Any] = ref, outcomes: list[Any] = outcomes) -> None:
                    outcomes.append(await outcome_of(ref.ask, Ask(n)))

                nursery.start_soon(ask, 2)
                await wait_all_tasks_blocked()
                nursery.start_soon(ask, 3)
            assert {type(outcome) for outcome in outcomes} == {int, error}


async def test_stopped_remote_actor_rejects_messages(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        ref = await recorder(pair, [])
        await pair.there.find("/recorder", Recorder).stop()
        assert await ref.wait_stopped() == Exit("stopped")
        assert not ref.alive
        with pytest.raises(ActorStopped):
            await ref.ask(Ask(1))
        ref.tell(Note(1))
        assert pair.here.dead_letters.by_reason == {"stopped": 1}
        with pytest.raises(NotExported):
            await pair.find("recorder", Recorder)


async def test_find_checks_actor_type(autojump_clock: trio.abc.Clock) -> None:
    async def other(inbox: Inbox[Note]) -> None: ...

    async with open_pair() as pair:
        await recorder(pair, [])
        with pytest.raises(ActorTypeMismatch):
            await pair.find("recorder", other)


@pytest.mark.actor_system(unread_failures=MessageRefused)
async def test_export_restricts_message_classes(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        local = await pair.there.spawn(Recorder, log)
        pair.b.export(local, "recorder", takes=[Ask])
        ref = await pair.find("recorder", Recorder)
        ref.tell(Note(1))
        assert await ref.ask(Ask(2)) == 2
        assert log == [2]


@pytest.mark.parametrize("mode", ["stop", "drain", "kill"])
async def test_remote_stop_with_grant(mode: str, autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair(b_grants={"a": ["stop"]}) as pair:
        ref = await recorder(pair, log)
        ref.tell(Slowly(1))
        ref.tell(Note(2))
        await trio.sleep(0.5)
        kind = {"stop": "stopped", "drain": "drained", "kill": "killed"}[mode]
        assert await getattr(ref, mode)() == Exit(kind)  # type: ignore[arg-type]
        assert log == {"stop": [1, -1], "drain": [1, -1, 2], "kill": [1]}[mode]


async def test_remote_stop_without_grant_is_rejected(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(b_grants={"c": ["stop"]}) as pair:
        ref = await recorder(pair, [])
        with pytest.raises(NotGranted):
            await ref.stop()
        assert await ref.ask(Ask(1)) == 1


async def test_groups_routers_and_timers_take_refs_to_other_nodes(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        far = await recorder(pair, log)
        near = await pair.here.spawn(Recorder, log)
        group = Group[Any]("recorders")
        group.join(far)
        group.join(near)
        router = group.round_robin()
        assert [await router.ask(Ask(n)) for n in (1, 2, 3, 4)] == [1, 2, 3, 4]
        assert group.broadcast(Note(5)) == 2
        doer = await pair.here.spawn(Doer)
        await doer.ask(DoNow(lambda actor: actor.context.send_after(1, Note(6), to=far)))
        await trio.sleep(2)
        assert log == [1, 2, 3, 4, 5, 5, 6]
        await pair.there.find("/recorder", Recorder).stop()
        await trio.sleep(1)
        assert group.members == (near,)


async def test_a_sender_can_be_watched_from_another_node(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        ref = await recorder(pair, log)
        doer = await pair.here.spawn(Doer, name="doer")
        await doer.ask(DoNow(lambda actor: ref.tell(Watch())))
        await trio.sleep(1)
        assert log == []
        await doer.stop()
        await trio.sleep(1)
        assert log == [("//a/doer", "stopped")]


@attrs.frozen
class Parcel(Request[bool]):
    """A request that returns whether its payload is intact."""

    hash: int
    data: bytes


class PayloadChecker(Actor[Parcel]):
    def __init__(self, sound: list[bool]) -> None:
        self.sound = sound

    @handles(Parcel)
    def take(self, msg: Parcel) -> bool:
        self.sound.append(xxh3_64_intdigest(msg.data) == msg.hash)
        return self.sound[-1]


async def test_cancelling_senders_damages_no_message() -> None:
    """Cancel repeatedly while messages of mixed sizes pass through a small socket buffer."""
    rng, sound = random.Random(5), list[bool]()
    async with open_pair(sockets=True) as pair:
        pair.b.export(await pair.there.spawn(PayloadChecker, sound, name="depot"), "depot")
        depot = await pair.find("depot", PayloadChecker)

        async def deliver() -> None:
            for _ in range(25):
                data = rng.randbytes(rng.choice((10, 1_000, 20_000, 200_000)))
                with trio.move_on_after(rng.choice((0.0005, 0.005, 0.05, 60))):
                    assert await depot.ask(Parcel(xxh3_64_intdigest(data), data))

        async with trio.open_nursery() as nursery:
            for _ in range(16):
                nursery.start_soon(deliver)
        assert await depot.ask(Parcel(xxh3_64_intdigest(b"last"), b"last"))
    assert all(sound)
    assert len(sound) > 50


@pytest.mark.actor_system(unread_failures=MessageRefused)
async def test_unexported_sender_rejects_messages(autojump_clock: trio.abc.Clock) -> None:
    log: list[int] = []

    async def front(inbox: Inbox[Note], ref: Ref[Any]) -> None:
        ref.tell(Return(1))
        async for msg in inbox:
            log.append(msg.n)
            if msg.n < 7:
                ref.tell(Return(msg.n + 1))

    async with open_pair() as pair:
        sender = await pair.here.spawn(front, await recorder(pair, []))
        await trio.sleep(1)
        assert log == []
        pair.a.export(sender, "front")
        sender.tell(Note(5))
        await trio.sleep(1)
        assert log == [5, 6, 7]


def test_remote_failure_names_exception_class() -> None:
    assert str(RemoteFailure(Crash.__qualname__, "so", "")) == "Crash: so"


async def test_find_on_the_own_node_returns_the_local_ref(autojump_clock):
    async with open_pair() as pair:
        ref = await pair.here.spawn(Recorder, [])
        pair.a.export(ref, "recorder")
        assert await pair.a.find("recorder", Recorder, at="a") is ref
        with pytest.raises(NotExported):
            await pair.a.find("other", Recorder, at="a")
        with pytest.raises(ActorTypeMismatch):
            await pair.a.find("recorder", NodeActor, at="a")


async def test_a_remote_crash_shows_the_line_of_the_application_and_no_other(autojump_clock):
    async with open_pair() as pair:
        supervision = await pair.there.supervise(one_for_one(), Child(Recorder, [], name="recorder"))
        pair.b.export(supervision.child("recorder", Recorder), "recorder")
        with pytest.raises(ActorCrashed) as crashed:
            await (await pair.find("recorder", Recorder)).ask(Fail())
        assert "(RemoteFailure: Crash: as it was told)." in str(crashed.value)
        assert str(crashed.value).count(".py:") == 1
        assert str(crashed.value).endswith(" in fail.")
