"""Many members, etcd failover and TLS."""

from pathlib import Path

import pytest
import trio

from actors.mq import open_channels
from actors.testing import eventually
from tests.leases._certificates import Certificates
from tests.leases._etcd import EtcdCluster, EtcdServer
from tests.leases.payload._redis import RedisServer

from ._child import LIMITS, TTL
from ._children import Site
from ._controlled import START

PRODUCERS = 160
CONSUMERS = 8
EACH = 2
"""Messages of each producer."""


@pytest.mark.row("channels:A117")
async def test_many_producers_and_consumers(site: Site) -> None:
    """All members, spread over a few processes, make progress without errors."""
    putting = [await site.child(f"p{number}") for number in range(4)]
    getting = [await site.child(f"c{number}") for number in range(2)]

    async def put(number: int) -> None:
        child, name = putting[number % len(putting)], f".{number}"
        await child.do("produce", name=name, within=2 * START)
        await child.do("put", name=name, count=EACH, times=30, within=2 * START)

    async def get(number: int) -> None:
        child, name = getting[number % len(getting)], f".{number}"
        await child.do("consume", name=name, within=2 * START)
        await child.do("keep_working", name=name)

    async with trio.open_nursery() as nursery:
        for number in range(CONSUMERS):
            nursery.start_soon(get, number)
    await eventually(lambda: all_have_one(site), within=START, poll=0.2)
    async with trio.open_nursery() as nursery:
        for number in range(PRODUCERS):
            nursery.start_soon(put, number)
    await site.all_done()
    assert len(site.all("handed")) == len(site.names("put")) == PRODUCERS * EACH
    assert len({event.place.partition("/")[0] for _, event in site.all("handed")}) == CONSUMERS
    assert not site.all("closed")


async def all_have_one(site: Site) -> bool:
    """Return whether each consumer owns a sub-channel."""
    async with site.open_client() as kv:
        return len({sub.owner for sub in (await kv.channel("jobs")).subs} - {None}) == CONSUMERS


@pytest.mark.row("channels:A115")
async def test_channel_survives_loss_of_first_etcd_endpoint(redis: RedisServer) -> None:
    with EtcdCluster() as cluster:
        url = cluster.url("channels")
        async with (
            open_channels(url, payload=redis.url, limits=LIMITS) as a,
            open_channels(url, payload=redis.url, limits=LIMITS) as b,
            a.producer("jobs", ttl=3 * TTL) as jobs,
            b.consumer("jobs") as worker,
        ):
            for number in range(40):
                if number == 20:
                    cluster.members[0].kill()
                with trio.fail_after(START):
                    await jobs.put(b"%d" % number)
                    message = await worker.get()
                assert message.payload == b"%d" % number
                await message.ack()
            with trio.fail_after(START):
                await worker.flush()
            assert (await b.channel("jobs")).messages == 0


@pytest.mark.row("channels:A115")
async def test_etcd_with_tls_and_authentication(redis: RedisServer, tmp_path: Path) -> None:
    certificates, password = Certificates(), tmp_path / "password"
    password.write_text("correct horse")
    with EtcdServer(tls=certificates) as server:
        await server.enable_auth("correct horse")
        url = f"etcd://root@{server.endpoint}/channels?ca={certificates.ca}&password-file={password}"
        async with (
            open_channels(url, payload=redis.url) as kv,
            kv.producer("jobs") as jobs,
            kv.consumer("jobs") as one,
        ):
            await jobs.put(b"secret")
            assert (await one.get()).payload == b"secret"
