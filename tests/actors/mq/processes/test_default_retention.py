"""The default retention on real stores, also beside a release and for a channel that 0.10.0 has stored."""

import os
import subprocess
import sys
from contextlib import asynccontextmanager
from functools import partial
from secrets import token_hex

import pytest
import trio

from actors.mq import open_channels
from actors.testing import eventually
from tests._releases import RELEASES, extract_release
from tests._subprocess import ROOT

from .._clients import keys_of
from . import _default_member
from ._default_member import LIMITS, TTL, message

pytestmark = pytest.mark.system

TIMEOUT = 60
LAST_WITH_EXPIRING_DEFAULT = "0676909d"


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("store", ["sqlite", "postgres", "etcd", "etcd-redis"])
async def test_default_channel_keeps_its_messages(request, tmp_path, store, release):
    """The scenarios run concurrently, because they mostly wait for leases to expire."""

    def new_urls():
        if store == "sqlite":
            return f"sqlite:{tmp_path}/{token_hex(4)}.db", ""
        if store == "postgres":
            return request.getfixturevalue("postgres").create_database(), ""
        control = request.getfixturevalue("etcd").url(f"default-{token_hex(4)}")
        return control, request.getfixturevalue("redis").url if store == "etcd-redis" else ""

    code = extract_release(release, tmp_path / "old")
    writer = extract_release(LAST_WITH_EXPIRING_DEFAULT, tmp_path / "writer")
    scenarios = [
        partial(outlasts_a_kill_and_expires_once_empty, new_urls()),
        partial(release_leaves_last, new_urls(), code),
        partial(release_leaves_first, new_urls(), code),
        *(partial(keeps_stored_messages, new_urls(), writer, ending) for ending in ("stop", "kill")),
    ]
    async with open_client(new_urls()) as client:  # The first client blocks the others while it imports its libraries.
        await (await client.open_producer()).aclose()
    async with trio.open_nursery() as nursery:
        for scenario in scenarios:
            nursery.start_soon(scenario)


def open_client(urls):
    return open_channels(urls[0], payload=urls[1] or None, limits=LIMITS)


@asynccontextmanager
async def holding_member(urls, code):
    """Run `_default_member` on the packages in the folder `code`, and yield once it holds a message."""
    command = [sys.executable, _default_member.__file__, *urls]
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "env": os.environ | {"PYTHONPATH": str(code)}}
    async with trio.open_nursery() as nursery:
        process = await nursery.start(partial(trio.run_process, command, check=False, cwd=code, **options))
        async with process.stdin, process.stdout:
            await read_line(process, b"holding")
            yield process


async def close(process):
    """Close the members of a process. Its exit is not awaited, because on a busy machine that can outlast the TTL."""
    await process.stdin.send_all(b"\n")
    await read_line(process, b"closed")


async def read_line(process, expected):
    line = b""
    with trio.fail_after(TIMEOUT):
        while not line.endswith(b"\n") and (data := await process.stdout.receive_some()):
            line += data
    assert line.strip() == expected


async def assert_whole_after_ttl(client, numbers):
    """Check that exactly these messages and the dead letter outlast the TTL without a member."""
    await trio.sleep(TTL + 2)
    assert await client.redrive("jobs") == 1
    async with client.consumer("jobs") as consumer:
        got = []
        with trio.fail_after(TIMEOUT):
            while len(got) <= len(numbers):
                got.append((delivery := await consumer.get()).payload)
                await delivery.ack()
    assert sorted(got, key=lambda one: one["number"]) == [message(number) for number in (0, *numbers)]
    assert (await client.channel("jobs")).messages == 0


async def outlasts_a_kill_and_expires_once_empty(urls):
    async def is_gone():
        return await client.channels() == ()

    async with open_client(urls) as client:
        await (await client.open_producer("jobs", ttl=TTL, max_deliveries=2)).aclose()
        async with holding_member(urls, ROOT) as process:
            process.kill()
        await assert_whole_after_ttl(client, range(1, 10))
        await eventually(is_gone, TIMEOUT, poll=0.5)
        assert await client.stores.control.count("channels/") == 0


async def keeps_stored_messages(urls, code, ending):
    """Join a channel on short leases, and check that it has long ones before this member leaves."""
    async with open_client(urls) as client, holding_member(urls, code) as old:
        channel = await client.channel("jobs")
        if ending == "stop":
            await close(old)
        else:
            old.kill()
            await old.wait()
        async with client.producer(channel.id) as producer:
            lease = (await client.stores.control.get(keys_of(producer).meta)).lease
            assert (await client.stores.control.time_to_live(lease)).remaining > 1000 * TTL
            await producer.put(message(11))
        await assert_whole_after_ttl(client, range(2, 12) if ending == "stop" else [*range(1, 10), 11])


async def release_leaves_first(urls, code):
    """Join a channel that the release has created, without ending its deliveries."""
    async with open_client(urls) as client, holding_member(urls, code) as old:
        async with client.producer("jobs") as producer:
            await producer.put(message(11))
            await trio.sleep(1)  # The old members would have noticed the end of their leases by now.
            await close(old)
        await assert_whole_after_ttl(client, range(2, 12))


async def release_leaves_last(urls, code):
    """Let the release join a channel that this version has created."""
    async with open_client(urls) as client:
        producer = await client.open_producer("jobs", ttl=TTL, max_deliveries=2)
        async with holding_member(urls, code) as old:
            await producer.aclose()
            await close(old)
        await assert_whole_after_ttl(client, range(2, 11))
