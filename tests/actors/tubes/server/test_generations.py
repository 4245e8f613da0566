"""An owner executes no request that was meant for its predecessor."""

from actors.tubes._owner._messages import Execute
from transport._beanstalk import Put, Use

from ._servers import FakeSession
from .test_crashes import crash_owner, home_of


async def test_request_for_a_crashed_owner_is_refused_by_the_next_one(served):
    slot = home_of(served, "default")
    session, channel = FakeSession(), served.state.owners[slot]
    registered = await session.ask(channel, 0, Execute([Use(b"default")]))
    await crash_owner(served, slot)
    await session.ask(channel, 0, Execute([Use(b"default")]))
    put = Put(0, 0, 9, b"")
    for request in put, Execute([put]):
        await session.ask(channel, registered.generation, request)
    assert served.jobs() == {}
