"""Stores that are unreachable, restart or lose their data."""

from functools import partial

import trio

from actors.testing import eventually
from tests.leases._etcd import EtcdServer
from tests.leases._proxy import open_proxy
from tests.leases.payload._redis import RedisServer

from ._child import TTL
from ._children import Child, Site, open_site, run_scenarios
from ._controlled import SLOW, CommandFailed


async def test_store_outages_and_restarts(etcd: EtcdServer, redis: RedisServer) -> None:
    # Starting a server blocks the event loop, which would stall the proxies of the other scenarios.
    with EtcdServer(name="restarts") as own_etcd, RedisServer() as own_redis:
        restart = partial(the_servers_restart, own_etcd, own_redis)
        await run_scenarios(etcd, redis, short_outage, a_long_outage_replaces_a_member, restart)


async def flow(child: Child, **settings: int) -> int:
    """Start producing and consuming, and return the channel id."""
    channel, _ = await child.do("produce", name="p", **settings)
    await child.do("consume", name="c")
    await child.do("keep_putting", name="p", pause=0.02)
    await child.do("keep_working", name="c")
    return int(channel)


async def more(*children: Child, count: int = 20) -> None:
    """Wait until every process has made progress."""
    before = {child: (len(child.events_of("put")), len(child.events_of("done"))) for child in children}
    for child, (put, done) in before.items():
        await child.wait_for_events("put", put + count)
        await child.wait_for_events("done", done + count)


async def finish(site: Site, *children: Child) -> None:
    """Stop producing, and check that every message is acknowledged: exactly once, unless a member restarted."""
    for child in children:
        await child.do("close", name="p")
    await site.all_done()
    assert site.names("handed") == site.names("put"), "nothing was put late"


async def members(site: Site) -> set[str]:
    async with site.open_client() as kv:
        seen = await kv.channel("jobs")
    return {member.member for member in (*seen.producers, *seen.consumers)}


async def short_outage(site: Site) -> None:
    async with open_proxy(site.etcd.endpoint) as proxy:
        far = await site.child("far", store=site.etcd.url(site.name, proxy=proxy.endpoint))
        near = await site.child("near")
        await flow(far, ttl=4 * TTL)
        await flow(near)
        await more(far, near)
        before = await members(site)

        proxy.blackhole()
        await trio.sleep(4 * TTL / 3)  # One renewal interval. Any other work here would prolong it on a busy machine.
        proxy.cut()
        proxy.heal()
        await more(far, near)
        assert await members(site) == before
        await finish(site, far, near)
        assert not site.all("closed")
        await far.end()  # before its proxy closes


async def a_long_outage_replaces_a_member(site: Site) -> None:
    async with open_proxy(site.etcd.endpoint) as proxy:
        far = await site.child("far", store=site.etcd.url(site.name, proxy=proxy.endpoint))
        near = await site.child("near")
        await flow(near, ttl=TTL)
        await far.do("produce")
        await far.do("consume")
        await far.do("put", count=8)
        proxy.blackhole()
        put = far.order("put")
        await eventually(lambda: is_alone(site, near), within=TTL + 2 + SLOW, poll=0.2)
        proxy.heal()  # delayed requests arrive now
        try:
            await far.answer(put)
        except CommandFailed as error:  # A consumer may have forgotten the producer, and so the outcome of its put.
            assert "in flight" in error.reason
        await far.do("put", count=4)  # as a new member
        await more(near)
        await finish(site, near)
        await far.end()


async def is_alone(site: Site, child: Child) -> bool:
    async with site.open_client() as kv:
        seen = await kv.channel("jobs")
    return {member.instance for member in (*seen.producers, *seen.consumers)} == {child.name}


async def the_servers_restart(etcd: EtcdServer, redis: RedisServer, _: Site) -> None:
    async with open_site(etcd, redis) as site:
        one, two = [await site.child(name) for name in ("one", "two")]
        await flow(one, ttl=3 * TTL)
        await flow(two)
        await more(one, two)
        before = await members(site)
        await etcd.restart()
        await more(one, two)
        assert await members(site) == before
        assert not site.all("closed")

        redis.kill()
        redis.launch()  # with no data
        await redis.ready()
        await more(one, two)
        assert not site.all("closed")
        for child in (one, two):
            await child.do("close", name="p")
        await eventually(lambda: only_lost_payloads_are_missing(site), within=3 * TTL + SLOW, poll=0.2)


async def only_lost_payloads_are_missing(site: Site) -> bool:
    async with site.open_client() as kv:
        seen = await kv.channel("jobs")
    missing = site.names("put") - site.names("done")
    assert all(int(name.rpartition("/")[2]) % 4 == 3 for name in missing), "only every fourth message is in Redis"
    assert (seen.messages, seen.dead_letters.messages) == (0, len(missing))
    return True
