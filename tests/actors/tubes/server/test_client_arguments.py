"""No argument of `TubeClient` changes how a server parses the stream, and replies keep their meaning."""

import inspect
import pickle
import sys
from array import array
from contextlib import asynccontextmanager, suppress
from datetime import timedelta

import pytest
import trio
from hypothesis import example, given, settings, strategies as st
from trio.testing import memory_stream_pair

from actors.testing import open_test_system
from actors.tubes import GetAddresses, TubeClient, TubeJob, TubeRefused, TubeServer, TubeSettings
from tests._scale import scaled
from tests.actors.tubes._oracle import Beanstalkd

pytestmark = pytest.mark.usefixtures("beanstalkd_program")
on_both_servers = pytest.mark.parametrize("server", ["beanstalkd", "tenure"])

COMMANDS = b"delete 1\r\nuse other"
BODIES = [b"", COMMANDS, bytes(70_000), bytearray(COMMANDS), array("I", range(9)), memoryview(COMMANDS * 2).cast("H")]
NUMBERS = [0, 7, -1, 2**31 - 1, 2**31, 2**32 - 1, 2**32, 2**64 - 1, 2**64, 10**230, 1.5, True, timedelta(seconds=-5)]
TEXTS = ["", " ", "a", "-a", "a b", "7 7", "7x", "\u0667", "\0", "\ud800", "a\r\ndelete 1", "7\r\ndelete 1", "7\n"]
TEXTS += [letter * length for letter in "a7" for length in (200, 201, *range(207, 223), 500)]
VALUES = st.sampled_from(NUMBERS) | st.sampled_from(TEXTS) | st.text(max_size=4) | st.sampled_from([b"a", (7, 7)])

ARGUMENTS = {"body": st.sampled_from([*BODIES, "text", 7]), "tubes": st.lists(VALUES, max_size=3)}
METHODS = {
    name: list(inspect.signature(method).parameters)[1:]
    for name, method in vars(TubeClient).items()
    if inspect.iscoroutinefunction(method) and not name.startswith("_") and name not in ("aclose", "exchange")
}
CALLS = st.one_of(
    st.tuples(st.just(name), st.fixed_dictionaries({key: ARGUMENTS.get(key, st.just(7) | VALUES) for key in keys}))
    for name, keys in METHODS.items()
    if keys
)


@asynccontextmanager
async def connected(server):
    if server == "beanstalkd":
        with Beanstalkd() as beanstalkd:
            async with await TubeClient.connect(beanstalkd.address) as client:
                yield client
    else:
        async with open_test_system() as system:
            ref = await system.spawn(TubeServer, TubeSettings(directory=None), "127.0.0.1:0")
            (address,) = await ref.ask(GetAddresses())
            async with await TubeClient.connect(address) as client:
                yield client


async def count_commands(client):
    return sum(count for key, count in (await client.stats()).items() if key.startswith("cmd-") and key != "cmd-stats")


@on_both_servers
@settings(max_examples=scaled(15, 100), deadline=None)
@given(calls=st.lists(CALLS, min_size=10, max_size=30))
@example(calls=[("put", {"body": body}) for body in BODIES])
@example(calls=[("put", {"body": COMMANDS, key: value}) for key in METHODS["put"][1:] for value in NUMBERS + TEXTS])
@example(calls=[(name, {"tube": text}) for name in ("use", "watch", "ignore", "stats_tube") for text in TEXTS])
@example(calls=[("pause_tube", {"tube": text, "seconds": 2**32 - 1}) for text in TEXTS])
def test_no_argument_changes_how_the_server_parses_the_stream(server, calls):
    async def check():
        async with connected(server) as client:
            for name, arguments in calls:
                await client.use("default")
                job = await client.put(b"ready")  # A reserve does not wait, and the reply is that of this put.
                assert await client.peek(job) == TubeJob(job, b"ready")
                await client.watch("default")
                before = await count_commands(client)
                with suppress(TubeRefused, TypeError, ValueError):
                    await getattr(client, name)(**arguments)
                sent = len(arguments["tubes"]) if name == "stats_tubes" else 1
                assert await count_commands(client) - before <= sent

    trio.run(check)


@on_both_servers
async def test_a_put_with_a_negative_delay_is_refused_unsent(server):
    async with connected(server) as client:
        assert await client.put(b"first") == 1
        with pytest.raises(TubeRefused, match=r"put 1024 -5 60 8.*nonnegative"):
            await client.put(b"delete 1", delay=timedelta(seconds=-5))
        assert await client.put(array("H", [0, 0]), delay=2**32 - 1, priority=2**32 - 1) == 2
        assert [(await client.peek(number)).body for number in (1, 2)] == [b"first", bytes(4)]
        assert await client.kick(sys.maxsize) == 1


@on_both_servers
async def test_a_tube_name_of_digits_stays_text(server):
    async with connected(server) as client:
        await client.use("007")
        stats = await client.stats_job(await client.put(b""))
        assert (stats["id"], stats["tube"]) == (1, "007")
        assert (await client.stats_tube("007"))["name"] == (await client.stats_tubes(["007"]))["007"]["name"] == "007"
        assert await client.list_tubes() == ["default", "007"]


async def test_the_id_and_the_host_name_of_a_server_stay_text():
    ours, theirs = memory_stream_pair()
    body = b"---\npid: 7\nid: 0123456789012345\nhostname: 012345678901\n"
    await theirs.send_all(b"OK %d\r\n%b\r\n" % (len(body), body))
    assert await TubeClient(ours).stats() == {"pid": 7, "id": "0123456789012345", "hostname": "012345678901"}


async def test_a_put_that_the_server_buries_reports_the_id_of_the_job():
    ours, theirs = memory_stream_pair()
    await theirs.send_all(b"BURIED 17\r\n")  # beanstalkd cannot grow its queue of ready jobs.
    with pytest.raises(TubeRefused, match="stored job 17 as buried") as caught:
        await TubeClient(ours).put(b"")
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (copy.reply, copy.job_id) == ("BURIED", 17)
