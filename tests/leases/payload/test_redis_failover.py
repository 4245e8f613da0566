"""Redis failover behind one address and with Sentinel, on real servers."""

import itertools
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest
import trio

from actors.testing import eventually
from leases import LoginRefused, NotAStore, RedisPayloads, StoreSilent, StoreUnavailable, open_payloads
from tests._ports import free_port

from ._redis import RedisServer, SentinelServer, key

VALUE = {"a": (b"1",)}
FAST_SYNC = ("--repl-diskless-sync-delay", "0")


@pytest.fixture
async def pair():
    """A primary and its replica."""
    with RedisServer(*FAST_SYNC) as old, RedisServer(*FAST_SYNC, "--replicaof", "127.0.0.1", str(old.port)) as new:
        await eventually(lambda: b"master_link_status:up" in new.ask("INFO", "replication"), within=30, poll=0.05)
        yield old, new


@asynccontextmanager
async def service_address(targets, before_request=trio.lowlevel.checkpoint):
    """Like a DNS name: new connections go to the last of `targets`, and open ones stay where they are."""

    async def copy(source, sink, scope, hook):
        with suppress(trio.BrokenResourceError):
            async for data in source:
                await hook()
                await sink.send_all(data)
        scope.cancel()

    async def forward(client):
        async with await trio.open_tcp_stream("127.0.0.1", targets[-1].port) as server, trio.open_nursery() as both:
            both.start_soon(copy, client, server, both.cancel_scope, before_request)
            both.start_soon(copy, server, client, both.cancel_scope, trio.lowlevel.checkpoint)

    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, forward, 0, host="127.0.0.1"))
        yield f"redis://127.0.0.1:{listener.socket.getsockname()[1]}"
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("replicated", [True, False])
@pytest.mark.parametrize("operation", ["put", "large put", "get", "keep_alive", "grant", "revoke"])
async def test_the_first_call_after_a_demotion_reaches_the_new_primary(operation, replicated):
    with RedisServer() as old, RedisServer() as new:
        targets = [old]
        async with service_address(targets) as url, open_payloads(url) as payloads, open_payloads(new.url) as direct:
            await payloads.grant(60, lease_id=1 if replicated else 9)
            await direct.grant(60, lease_id=1)
            await direct.put(1, VALUE)
            old.ask("REPLICAOF", "127.0.0.1", str(old.port))  # Never synchronizes, so its data stays stale.
            targets.append(new)
            match operation:
                case "get":
                    assert await payloads.get(1, ["a"]) == VALUE
                case "keep_alive":
                    assert await payloads.keep_alive([1]) == {1: 60.0}
                case "grant":
                    await payloads.grant(60, lease_id=2)
                    assert await direct.keep_alive([2]) == {2: 60.0}
                case "revoke":
                    await payloads.revoke(1)
                    assert await direct.keep_alive([1]) == {1: 0.0}
                case _:
                    value = {"b": (bytes(1 if operation == "put" else 300_000),)}
                    await payloads.put(1, value)
                    assert await direct.get(1, ["b"]) == value


async def test_waiting_for_a_connection_does_not_count_against_the_timeout(redis_server, mock_clock):
    async def take_a_second():
        mock_clock.jump(1)

    async with service_address([redis_server], take_a_second) as url, RedisPayloads(url, connections=1) as payloads:
        lease_id = (await payloads.grant(60)).id
        async with trio.open_nursery() as nursery:
            for number in range(20):
                nursery.start_soon(payloads.put, lease_id, {str(number): (b"1",)})
        assert len(await payloads.names(lease_id)) == 20


async def test_min_replicas_fails_a_put_that_is_not_replicated(redis_server, mock_clock):
    async with open_payloads(f"{redis_server.url}?min-replicas=1&timeout=2") as payloads:
        with pytest.raises(StoreSilent, match="0 of 1 replicas"):
            await payloads.put((await payloads.grant(60)).id, {"a": (bytes(300_000),)})


async def replica_is_known(sentinel):
    await eventually(lambda: b"\r\nok\r\n" in sentinel.ask("SENTINEL", "REPLICAS", "main"), within=30, poll=0.05)


@pytest.mark.parametrize("planned", [True, False])
@pytest.mark.system
async def test_the_client_follows_a_sentinel_failover(pair, planned):
    old, new = pair
    with SentinelServer(old, "sentinel down-after-milliseconds main 1500") as sentinel:
        await replica_is_known(sentinel)
        url = f"redis+sentinel://{sentinel.endpoint}/main"
        async with open_payloads(url) as payloads, open_payloads(f"{url}?min-replicas=1") as durable:
            await payloads.grant(600, lease_id=1)
            await durable.put(1, VALUE)
            if planned:
                assert sentinel.ask("SENTINEL", "FAILOVER", "main") == b"+OK\r\n"
            else:
                old.kill()
            await eventually(lambda: b"master" in new.ask("ROLE"), within=30, poll=0.05)

            async def writes_to_the_new_primary():
                with suppress(StoreUnavailable):
                    await payloads.put(1, {"b": (b"2",)})
                return b"+b" in new.ask("HKEYS", f"tenure:payloads:{1:016x}")

            await eventually(writes_to_the_new_primary, within=30, poll=0.1)
            assert await durable.get(1, ["a", "b"]) == VALUE | {"b": (b"2",)}
            assert await payloads.keep_alive([1]) == {1: 600.0}


@pytest.mark.slow
async def test_min_replicas_loses_no_put_in_a_planned_failover(pair):
    """The replica that is not promoted keeps acknowledging writes, and only one Sentinel knows of the failover."""
    old, new = pair
    spare = RedisServer(*FAST_SYNC, "--replicaof", "127.0.0.1", str(old.port), "--replica-priority", "0")
    with spare, trio.fail_after(55):
        await eventually(lambda: b"master_link_status:up" in spare.ask("INFO", "replication"), within=30, poll=0.05)
        with SentinelServer(old) as follower, SentinelServer(old) as leader:
            url = f"redis+sentinel://{follower.endpoint},{leader.endpoint}/main?min-replicas=1&timeout=20"
            accepted = []

            async def write(prefix):
                for number in itertools.count():
                    values = {f"{prefix}{number}": (bytes(300_000 if prefix == "large" else 1),)}
                    try:
                        await payloads.put(1, values)
                    except StoreSilent:  # Sentinel disconnects the clients of each server that it reconfigures.
                        await payloads.put(1, values)
                    accepted.append(f"{prefix}{number}")
                    if str(new.port).encode() in spare.ask("ROLE"):
                        return
                    await trio.sleep(0.02)

            async with open_payloads(url) as payloads, trio.open_nursery() as nursery:
                await payloads.grant(600, lease_id=1)
                # A new replica lags by up to a second after its first sync.
                await eventually(lambda: new.ask("EXISTS", key(1)) == b":1\r\n", within=30, poll=0.05)
                await eventually(lambda: leader.ask("SENTINEL", "FAILOVER", "main") == b"+OK\r\n", within=30, poll=0.05)
                for prefix in ("small", "large"):
                    nursery.start_soon(write, prefix)
        async with open_payloads(new.url) as direct:
            assert sorted(await direct.names(1)) == sorted(accepted)


async def test_no_write_returns_while_one_sentinel_promotes_a_replica(pair):
    old, new = pair
    new.ask("ACL", "SETUSER", "default", "-slaveof", "-replicaof")  # Stalls the failover until the test promotes it.
    spare = RedisServer(*FAST_SYNC, "--replicaof", "127.0.0.1", str(old.port), "--replica-priority", "0")
    with spare, SentinelServer(old) as follower, SentinelServer(old) as leader, trio.fail_after(55):
        url = f"redis+sentinel://{follower.endpoint},{leader.endpoint}/main?min-replicas=1&timeout=50"
        async with open_payloads(url) as payloads, open_payloads(old.url) as stale, open_payloads(new.url) as direct:
            for lease_id in (1, 2, 3):
                await payloads.grant(600, lease_id=lease_id)
            await payloads.put(1, VALUE)
            await eventually(lambda: leader.ask("SENTINEL", "FAILOVER", "main") == b"+OK\r\n", within=30, poll=0.05)
            await eventually(
                lambda: b"wait_promotion" in leader.ask("SENTINEL", "MASTER", "main"), within=30, poll=0.02
            )
            async with trio.open_nursery() as nursery:
                nursery.start_soon(partial(payloads.grant, 600, lease_id=4))  # Replicated before the promotion.
                await eventually(lambda: new.ask("EXISTS", key(4)) == b":1\r\n", within=30, poll=0.02)
                new.ask("ACL", "SETUSER", "default", "+slaveof", "+replicaof")
                new.ask("REPLICAOF", "127.0.0.1", str(free_port()))  # The following writes are not.
                new.ask("CONFIG", "SET", "replica-read-only", "no")
                new.ask("EXPIRE", key(3), "100")
                nursery.start_soon(payloads.put, 1, {"b": (b"2",)})
                nursery.start_soon(payloads.delete, 1, ["a"])
                nursery.start_soon(payloads.revoke, 2)
                nursery.start_soon(payloads.keep_alive, [3])

                async def old_primary_has_the_writes():
                    return await stale.names(1) == ["b"]

                await eventually(old_primary_has_the_writes, within=30, poll=0.02)
                new.ask("REPLICAOF", "NO", "ONE")
            assert await direct.names(1) == ["b"]
            assert (await direct.time_to_live(3)).remaining > 100
            assert await direct.keep_alive([2, 4]) == {2: 0.0, 4: 600.0}


async def test_the_highest_epoch_wins_and_failed_sentinels_are_tolerated(caplog):
    with (
        RedisServer() as old,
        RedisServer() as new,
        SentinelServer(old) as hung,
        SentinelServer(old) as stale,
        SentinelServer(new, "sentinel config-epoch main 5") as current,
    ):
        hung.pause()
        async with open_payloads(f"redis+sentinel://{hung.endpoint},{stale.endpoint},{current.endpoint}/main") as store:
            await store.grant(60, lease_id=1)
            for sentinel in (current, hung, stale):
                sentinel.kill()
                await store.get(1, ["missing"])  # A miss triggers a lookup.
                new.ask("CLIENT", "KILL", "TYPE", "normal")
                await store.put(1, VALUE)
        assert (old.ask("DBSIZE"), new.ask("DBSIZE")) == (b":0\r\n", b":1\r\n")
        assert "last known Redis primary" in caplog.text


async def test_min_replicas_warns_if_the_url_omits_a_sentinel(redis_server, caplog):
    with SentinelServer(redis_server, f"sentinel known-sentinel main 127.0.0.1 {free_port()} {'a' * 40}") as sentinel:
        async with open_payloads(f"redis+sentinel://{sentinel.endpoint}/main?min-replicas=1") as payloads:
            for _ in range(2):
                await payloads.grant(60)
    assert caplog.text.count("lists 1 of the 2 Sentinels") == 1


async def test_sentinel_logins_and_setup_errors(monkeypatch):
    monkeypatch.setenv("DATA", "one")
    monkeypatch.setenv("SENTINEL", "two")
    with RedisServer("--requirepass", "one") as primary, SentinelServer(primary, "requirepass two") as sentinel:
        base, logins = f"redis+sentinel://{sentinel.endpoint}", "password-env=DATA&sentinel-password-env=SENTINEL"
        async with open_payloads(f"{base}/main/3?{logins}") as payloads:
            assert (await payloads.grant(60)).ttl == 60
        for url, error, message in (
            (f"{base}/main?password-env=DATA", LoginRefused, sentinel.endpoint),
            (f"{base}/other?{logins}", NotAStore, "does not monitor 'other'"),
            (f"redis+sentinel://{primary.endpoint}/main?sentinel-password-env=DATA", NotAStore, "not a Sentinel"),
            (f"redis://{sentinel.endpoint}?password-env=SENTINEL", NotAStore, "is a Sentinel"),
            (f"redis://{sentinel.endpoint}/1?password-env=SENTINEL", NotAStore, "is a Sentinel"),
            (f"redis+sentinel://127.0.0.1:{free_port()}/main", StoreUnavailable, "no Sentinel replied"),
        ):
            with pytest.raises(error, match=message):
                async with open_payloads(url):
                    pass
