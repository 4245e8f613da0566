"""A chain of crashes is described with bounded work and output, with its root cause and without message contents."""

import traceback
from dataclasses import dataclass

import pytest

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    Child,
    Exit,
    Request,
    RestartLimitExceeded,
    StartFailed,
    handles,
    one_for_one,
    open_system,
)
from lifecycle._util._exception_tree import members, related
from lifecycle._util._text import describe_error

from .node._pair import open_pair

PASSWORD = "made-up-password"
ROOT = "the database is down"
PATH = "/step" * 100


class RootError(Exception):
    formatted = 0

    def __str__(self):
        self.formatted += 1
        return ROOT

    __repr__ = __str__


@dataclass
class Login(Request[None]):
    password: str = PASSWORD


def crashed(cause):
    return ActorCrashed(PATH, Login(), cause)


def caused(error, cause):
    error.__cause__ = cause
    return error


LINKS = {
    "crashed": crashed,
    "start failed": lambda cause: StartFailed(PATH, cause),
    "stopped": lambda cause: ActorStopped(PATH, Exit("failed", cause)),
    "restart limit": lambda cause: RestartLimitExceeded(PATH, 1, 5, [crashed(cause), crashed(cause)]),
    "nested limits": lambda cause: RestartLimitExceeded("/a", 1, 5, [cause, cause]),
    "shared cause": lambda cause: ExceptionGroup("both", [crashed(cause), cause]),
    "translated": lambda cause: caused(LookupError("x" * 500), crashed(cause)),
    "quoted": lambda cause: caused(RuntimeError(inner := crashed(cause)), inner),
}


@pytest.mark.parametrize("depth", [1, 16, 200, 2000])
async def test_texts_of_a_chain_are_short_and_name_the_root_cause(depth, caplog):
    for kind, link in LINKS.items():
        error = root = RootError()
        for _ in range(depth):
            error = link(error)
        caplog.clear()
        with pytest.raises(ActorCrashed) as raised:
            async with open_system() as system:
                system.service.log.error("failed", error=error)
                raise crashed(error)
        logged = caplog.handler.format(caplog.records[0])
        texts = str(raised.value), repr(raised.value), repr(Exit("failed", error)), describe_error(error)
        for index, text in enumerate((*texts, system.report.render(), logged)):
            assert ROOT in text, (kind, index)
            assert PASSWORD not in text, (kind, index)
            assert len(text) < (30_000 if text is logged else 2000), (kind, index)
        assert root.formatted < 200, kind


def test_cycles_end():
    for kind, link in LINKS.items():
        root = RootError()
        error = root.__cause__ = crashed(link(link(root)))
        for text in (str(error), repr(error), "".join(traceback.format_exception(error))):
            assert ROOT in text, kind
    error.cause = error
    assert "ActorCrashed" in str(error)
    assert "ActorCrashed" in repr(error)


def test_every_root_cause_of_a_group_is_named():
    error = crashed(crashed(ExceptionGroup("two", [crashed(OSError("one")), crashed(OSError("two"))])))
    assert "(caused by OSError: one; OSError: two)" in str(error)


class Step(Actor[Login]):
    def __init__(self, depth, root):
        self.depth, self.root = depth, root

    @handles(Login)
    async def login(self, msg):
        if not self.depth:
            raise self.root
        await (await self.context.spawn(Step, self.depth - 1, self.root)).ask(msg)


@pytest.mark.parametrize("depth", [2, 16, 50])
async def test_each_parent_logs_the_root_cause_at_a_bounded_cost(depth, caplog):
    root = RootError()
    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Step, depth, root, name="top"))
        with pytest.raises(ActorCrashed, match=ROOT) as raised:
            await system.find("/top", Step).ask(Login())
        assert ROOT in str(system.dump())
    assert root.formatted < 200 * depth
    assert max(len(members(each)) for each in related(raised.value)) <= 20
    assert {ROOT in record.getMessage() for record in caplog.records if record.exc_info} == {True}
    assert PASSWORD not in caplog.text


class Hop(Actor[Login]):
    def __init__(self, target, translates):
        self.target, self.translates = target, translates

    @handles(Login)
    async def login(self, msg):
        if self.target is None:
            raise RootError
        try:
            await self.target.ask(msg)
        except ActorCrashed as error:
            if self.translates:
                raise LookupError("cannot log in") from error
            raise


@pytest.mark.parametrize("translates", [False, True])
async def test_root_cause_survives_many_hops_between_nodes(translates, autojump_clock, caplog):
    async with open_pair() as pair:
        target = None
        for hop in range(30):
            system, node, peer = (pair.here, pair.a, pair.b) if hop % 2 else (pair.there, pair.b, pair.a)
            await system.supervise(one_for_one(), Child(Hop, target, translates, name=f"hop{hop}"))
            node.export(system.find(f"/hop{hop}", Hop), f"hop{hop}")
            target = await peer.find(f"hop{hop}", Hop, at=node.name)
        with pytest.raises(ActorCrashed, match=ROOT) as raised:
            await target.ask(Login())
    assert len(str(raised.value)) < 1000
    assert not translates or raised.value.cause.text == "cannot log in"
    assert {ROOT in caplog.handler.format(record) for record in caplog.records if record.exc_info} == {True}
    assert PASSWORD not in caplog.text + repr(raised.value)
