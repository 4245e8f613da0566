"""Redis payload store failure handling, on real servers."""

import logging
import ssl
import sys
import tracemalloc
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from random import Random

import pytest
import trio

from actors.testing import eventually
from leases import (
    CertificateRefused,
    LeaseManager,
    LeaseNotFound,
    LoginRefused,
    NewerFormat,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    RecordDamaged,
    RedisPayloads,
    StoreClosed,
    StoreError,
    StoreFull,
    StoreUnavailable,
)
from lifecycle._util._background import running
from tests._clocks import real_time
from tests._ports import free_port
from tests._scale import scaled

from .._certificates import Certificates
from ._redis import RedisServer, key

PASSWORD = "a secret, and a good one"


# -- outages and restarts


async def test_client_reconnects_after_a_server_restart(own_server: RedisServer) -> None:
    async with RedisPayloads(own_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        await payloads.put(lease_id, {"a": (b"1",)})
        own_server.kill()
        for call in (
            payloads.get(lease_id, ["a"]),
            payloads.put(lease_id, {"a": (b"2",)}),
            payloads.keep_alive([lease_id]),
        ):
            with pytest.raises(StoreUnavailable):
                await call
        own_server.launch()
        await own_server.ready()
        assert await payloads.keep_alive([lease_id]) == {lease_id: 0.0}  # this server has no persistence
        with pytest.raises(LeaseNotFound):
            await payloads.put(lease_id, {"a": (b"1",)})
        await payloads.put((await payloads.grant(60)).id, {"a": (b"1",)})


async def test_persisted_values_survive_a_kill() -> None:
    with RedisServer("--appendonly", "yes", "--appendfsync", "always") as server:
        async with RedisPayloads(server.url) as payloads:
            lease_id = (await payloads.grant(60)).id
            large = (b"head", Random(1).randbytes(5_000_000))
            await payloads.put(lease_id, {"a": (b"1",), "large": large})
            server.kill()
            server.launch()
            await server.ready()
            assert await payloads.get(lease_id, ["a", "large"]) == {"a": (b"1",), "large": large}
            assert 0 < (await payloads.time_to_live(lease_id)).remaining < 60


async def test_hung_server_times_out(
    own_server: RedisServer, caplog: pytest.LogCaptureFixture, slow_clock: trio.testing.MockClock
) -> None:
    async with RedisPayloads(f"{own_server.url}?timeout=0.5") as payloads:
        lease_id = (await payloads.grant(600)).id
        await payloads.put(lease_id, {"a": (b"1",)})
        own_server.pause()
        with real_time(slow_clock), trio.fail_after(20):
            with pytest.raises(OutcomeUnknown):
                await payloads.grant(60)
            for _ in range(scaled(2, 3)):  # on both pooled and new connections
                with pytest.raises(StoreUnavailable):
                    await payloads.get(lease_id, ["a"])
                with pytest.raises(StoreUnavailable):
                    await payloads.keep_alive([lease_id])
        own_server.resume()
        assert await payloads.get(lease_id, ["a"]) == {"a": (b"1",)}
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


async def test_canceled_calls_to_a_hung_server_leak_nothing(
    own_server: RedisServer, slow_clock: trio.testing.MockClock
) -> None:
    async with RedisPayloads(f"{own_server.url}?timeout=2", connections=4) as payloads:
        lease_id = (await payloads.grant(600)).id
        await payloads.put(lease_id, {"a": (b"1",)})
        own_server.pause()

        async def impatient() -> None:
            for _ in range(25):
                with trio.move_on_after(0.04):
                    await payloads.get(lease_id, ["a"])

        with real_time(slow_clock):
            async with trio.open_nursery() as nursery:
                for _ in range(12):
                    nursery.start_soon(impatient)
        own_server.resume()
        await own_server.ready()
        # Four connections for values, two for leases, and one for this query.
        await eventually(lambda: own_server.ask("CLIENT", "LIST").count(b"\nid=") <= 7)
        async with trio.open_nursery() as nursery:
            for _ in range(8):
                nursery.start_soon(payloads.get, lease_id, ["a"])
        assert await payloads.get(lease_id, ["a"]) == {"a": (b"1",)}


async def test_cancellation_never_mixes_up_replies(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(600)).id
        contents = {f"{n}": (bytes([n]) * (1 + n * n * 40),) for n in range(60)}
        await payloads.put(lease_id, contents)
        cancelled, rounds = 0, scaled(24, 60)

        async def work(seed: int) -> None:
            nonlocal cancelled
            random = Random(seed)
            for _ in range(rounds):
                name = str(random.randrange(60))
                with trio.move_on_after(random.choice((0.0002, 0.001, 0.003, 0.02, 5))) as scope:
                    if random.random() < 0.2:
                        await payloads.put(lease_id, {name: contents[name]})
                    assert await payloads.get(lease_id, [name]) == {name: contents[name]}
                    assert await payloads.delete(lease_id, ["none"]) == 0
                cancelled += scope.cancelled_caught

        async with trio.open_nursery() as nursery:
            for seed in range(16):
                nursery.start_soon(work, seed)
        assert cancelled > rounds * 10 / 3
        assert await payloads.get(lease_id, list(contents)) == contents


async def test_script_cache_flush_is_harmless(own_server: RedisServer) -> None:
    async with RedisPayloads(own_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        assert own_server.ask("SCRIPT", "FLUSH") == b"+OK\r\n"
        await payloads.put(lease_id, {"a": (b"1",)})
        assert await payloads.delete(lease_id, ["a"]) == 1


# -- server errors


async def test_full_store_rejects_writes_without_eviction(own_server: RedisServer) -> None:
    own_server.ask("CONFIG", "SET", "maxmemory", "12mb")
    async with RedisPayloads(own_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        stored: list[str] = []
        with pytest.raises(StoreFull) as caught:
            for number in range(30):
                await payloads.put(lease_id, {f"{number}": (bytes(1_000_000),)})
                stored.append(f"{number}")
        assert "compact" not in str(caught.value)  # that advice applies only to etcd
        assert sorted(await payloads.names(lease_id)) == sorted(stored)
        assert await payloads.keep_alive([lease_id]) == {lease_id: 60.0}
        assert len(await payloads.get(lease_id, stored)) == len(stored)
        assert await payloads.delete(lease_id, stored) == len(stored)
        await payloads.put(lease_id, {"again": (b"1",)})


async def test_eviction_policy_is_rejected(own_server: RedisServer) -> None:
    own_server.ask("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
    async with RedisPayloads(own_server.url):
        pass  # no eviction without a memory limit
    own_server.ask("CONFIG", "SET", "maxmemory", "100mb")
    with pytest.raises(NotAStore, match="noeviction"):
        async with RedisPayloads(own_server.url):
            pass


async def test_redis_password_authentication(
    own_server: RedisServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    good, wrong = tmp_path / "good", tmp_path / "wrong"
    good.write_text(f"{PASSWORD}\nanother line\n")
    wrong.write_text("something else")
    monkeypatch.setenv("REDIS_PASSWORD", PASSWORD)
    own_server.ask("ACL", "SETUSER", "frames", "on", f">{PASSWORD}", "~tenure:payloads:*", "+@all", "-info")
    own_server.ask("ACL", "SETUSER", "reader", "on", f">{PASSWORD}", "~tenure:payloads:*", "+@read", "+info")
    own_server.ask("CONFIG", "SET", "requirepass", PASSWORD)
    place = own_server.endpoint
    for url in (f"{place}?password-file={good}", f"frames@{place}?password_env=REDIS_PASSWORD"):
        async with RedisPayloads(f"redis://{url}") as payloads:
            assert payloads.uid == f"redis://{place}/0"
            await payloads.put((await payloads.grant(60)).id, {"a": (b"1",)})
    for url in (place, f"{place}?password-file={wrong}", f"nobody@{place}?password-file={good}"):
        with pytest.raises(LoginRefused) as caught:
            async with RedisPayloads(f"redis://{url}"):
                pass
        assert PASSWORD not in f"{caught.value!r} {caught.value}"
    with pytest.raises(LoginRefused, match="cannot read the password"):
        async with RedisPayloads(f"redis://{place}?password-file={tmp_path / 'none'}"):
            pass
    async with RedisPayloads(f"redis://reader@{place}?password-file={good}") as payloads:
        with pytest.raises(PermissionRefused):
            await payloads.grant(60)


@pytest.mark.parametrize("db", [0, 1])
async def test_redis_cluster_is_refused_by_name(db: int) -> None:
    with RedisServer("--cluster-enabled", "yes") as server, pytest.raises(NotAStore, match="Redis Cluster"):
        async with RedisPayloads(f"redis://{server.endpoint}/{db}"):
            pass


async def test_a_missing_database_is_named(redis_server: RedisServer) -> None:
    with pytest.raises(NotAStore, match="database 99 does not exist"):
        async with RedisPayloads(f"redis://{redis_server.endpoint}/99"):
            pass


@pytest.mark.parametrize("command", ["select", "eval", "exists", "hset", "pexpire"])
async def test_a_missing_acl_right_is_named_and_leaves_no_key(own_server: RedisServer, command: str) -> None:
    own_server.ask("ACL", "SETUSER", "default", f"-{command}")
    with pytest.raises(PermissionRefused, match="ACL"):
        async with RedisPayloads(f"redis://{own_server.endpoint}/1") as payloads:
            await payloads.grant(60)
    assert b"db1" not in own_server.ask("INFO", "keyspace")


async def test_a_denied_renewal_is_not_reported_as_a_lost_lease(own_server: RedisServer) -> None:
    async with RedisPayloads(own_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        own_server.ask("ACL", "SETUSER", "default", "-hget")
        with pytest.raises(PermissionRefused):
            await payloads.keep_alive([lease_id])


async def test_a_full_server_rejects_every_kind_of_write_as_full(own_server: RedisServer) -> None:
    async with RedisPayloads(own_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        await payloads.put(lease_id, {"a": (b"1",)})
        own_server.ask("CONFIG", "SET", "maxmemory", "1")
        with pytest.raises(StoreFull):
            await payloads.grant(60)
        for size in (1, 300_000, 9_000_000):
            with pytest.raises(StoreFull):
                await payloads.put(lease_id, {"a": (bytes(size),)})
        assert await payloads.keep_alive([lease_id]) == {lease_id: 60.0}
        assert await payloads.get(lease_id, ["a"]) == {"a": (b"1",)}
        assert await payloads.delete(lease_id, ["a"]) == 1


async def test_open_with_no_server() -> None:
    with pytest.raises(StoreUnavailable, match="refused"):
        async with RedisPayloads(f"redis://127.0.0.1:{free_port()}"):
            pass


@asynccontextmanager
async def serving(serve: Callable[[trio.SocketStream], Awaitable[None]]) -> AsyncGenerator[str]:
    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
        yield f"127.0.0.1:{listener.socket.getsockname()[1]}"
        nursery.cancel_scope.cancel()


async def test_open_with_a_non_redis_server(caplog: pytest.LogCaptureFixture) -> None:
    async def page(stream: trio.SocketStream) -> None:
        await stream.receive_some()
        await stream.send_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        await trio.sleep(1)

    async with serving(page) as place:
        with pytest.raises(NotAStore, match="Redis protocol"):
            async with RedisPayloads(f"redis://{place}"):
                pass
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


async def test_redis_over_tls(redis_server: RedisServer) -> None:
    certificates, others = Certificates(), Certificates()
    pair, client = certificates.server(), certificates.client()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=certificates.ca)
    context.load_cert_chain(pair.cert, pair.key)
    context.verify_mode = ssl.CERT_REQUIRED

    async def relay(stream: trio.SocketStream) -> None:
        """Terminate TLS and forward the connection to Redis."""
        secured = trio.SSLStream(stream, context, server_side=True, https_compatible=True)
        try:
            async with (
                await trio.open_tcp_stream("127.0.0.1", redis_server.port) as behind,
                running(partial(copy, behind, secured)),
            ):
                await copy(secured, behind)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        finally:
            await trio.aclose_forcefully(secured)

    async def copy(source: trio.abc.ReceiveStream, target: trio.abc.SendStream) -> None:
        while data := await source.receive_some():
            await target.send_all(data)

    async with serving(relay) as place:
        shown = f"cert={client.cert}&key={client.key}"
        async with RedisPayloads(f"rediss://{place}?ca={certificates.ca}&{shown}") as payloads:
            lease_id = (await payloads.grant(60)).id
            await payloads.put(lease_id, {"a": (bytes(300_000),)})
            assert await payloads.get(lease_id, ["a"]) == {"a": (bytes(300_000),)}
        for options in (f"ca={certificates.ca}", f"ca={others.ca}&{shown}", f"ca=/none&{shown}"):
            with pytest.raises(CertificateRefused):
                async with RedisPayloads(f"rediss://{place}?{options}"):
                    pass
    with pytest.raises(StoreUnavailable):  # plaintext Redis treats the handshake as an incomplete command
        async with RedisPayloads(f"rediss://{redis_server.endpoint}?timeout=0.5"):
            pass


async def test_missing_coredis_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "coredis", None)
    with pytest.raises(StoreError, match=r"pip install coredis"):
        async with RedisPayloads("redis://127.0.0.1:1"):
            pass


# -- storage layout


async def test_foreign_and_corrupt_values_are_reported(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        place = key(lease_id)
        await payloads.put(lease_id, {"good": (b"1",), "large": (bytes(9_000_000),), "cut": (b"12345",)})
        mark = redis_server.ask("HGET", place, "+large").split()[2].decode()
        assert redis_server.ask("HDEL", place, f".{mark}:2") == b":1\r\n"
        redis_server.ask("HSET", place, "=cut", "123")
        redis_server.ask("HSET", place, "+foreign", "something", "=foreign", "something")
        redis_server.ask("HSET", place, "+bare", "1 0123456789abcdef 0 5")
        redis_server.ask("HSET", place, "+newer", "7 {}", "=newer", "{}")
        for name in ("large", "cut", "foreign", "bare"):
            with pytest.raises(RecordDamaged) as caught:
                await payloads.get(lease_id, ["good", name])
            assert caught.value.key == f"{place} +{name}"
        with pytest.raises(NewerFormat):
            await payloads.get(lease_id, ["newer"])
        assert await payloads.delete(lease_id, ["large", "cut", "foreign", "bare", "newer"]) == 5
        assert await payloads.get(lease_id, ["good", "large", "foreign"]) == {"good": (b"1",)}


async def test_wrong_key_type_is_not_a_lease(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        foreign = Random().getrandbits(60) + 1
        redis_server.ask("SET", key(foreign), "text")
        assert await payloads.keep_alive([lease_id, foreign]) == {lease_id: 60.0, foreign: 0.0}
        for call in (payloads.get(foreign, ["a"]), payloads.put(foreign, {"a": (b"1",)}), payloads.names(foreign)):
            with pytest.raises(RecordDamaged) as caught:
                await call
            assert caught.value.key == key(foreign)
        assert redis_server.ask("GET", key(foreign)) == b"$4\r\ntext\r\n"


async def test_deleted_and_replaced_values_leave_nothing(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        for size in (9_000_000, 70_000, 5, 9_000_000, 5_000_000):
            await payloads.put(lease_id, {"a": (bytes(size),)})
        assert redis_server.ask("HLEN", key(lease_id)) == b":4\r\n"  # the TTL, the record, and two pieces
        await payloads.delete(lease_id, ["a"])
        assert redis_server.ask("HKEYS", key(lease_id)) == b"*1\r\n$3\r\nttl\r\n"


async def test_concurrent_overwrite_does_not_tear_a_read(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads, RedisPayloads(redis_server.url) as other:
        lease_id = (await payloads.grant(600)).id
        await payloads.put(lease_id, {"a": (bytes(9_000_000),)})
        seen = set[int]()

        async def write() -> None:
            number = 0
            while True:
                number = (number + 1) % 256
                await other.put(lease_id, {"a": (bytes([number]) * 9_000_000,)})
                await trio.sleep(0.05)

        async with running(write):
            for _ in range(25):
                ((content,),) = (await payloads.get(lease_id, ["a"])).values()
                assert len(content) == content.count(content[:1])
                seen.add(content[0])
        assert len(seen) > 3


async def test_reads_are_batched_into_bounded_replies(redis_server: RedisServer) -> None:
    def asked() -> int:
        """Count the field reads since the server started."""
        _, _, found = redis_server.ask("INFO", "commandstats").decode().partition("cmdstat_hmget:calls=")
        return int(found.partition(",")[0] or 0)

    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        values = {str(number): (b"head", bytes([number]) * 2_000_000) for number in range(9)}
        await payloads.put(lease_id, values)
        for names, times in ((["3"], 1), ([*values, "missing"], 1 + 3)):  # the sizes, and then four at a time
            before = asked()
            assert await payloads.get(lease_id, names) == {name: values[name] for name in names if name in values}
            assert asked() - before == times
        await payloads.revoke(lease_id)


async def test_large_values_are_copied_one_piece_at_a_time(redis_server: RedisServer) -> None:
    size = 64 * 2**20
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        content = bytes(size)
        tracemalloc.start()
        try:
            await payloads.put(lease_id, {"a": (b"head", content)})
            assert tracemalloc.get_traced_memory()[1] < 20 * 2**20
            tracemalloc.reset_peak()
            found = await payloads.get(lease_id, ["a"])
            assert tracemalloc.get_traced_memory()[1] < 1.125 * size + 20 * 2**20
        finally:
            tracemalloc.stop()
        assert found == {"a": (b"head", content)}
        await payloads.revoke(lease_id)


# -- leases


@pytest.mark.system
async def test_a_manager_keeps_leases_of_a_redis(redis_server: RedisServer) -> None:
    manager = LeaseManager()
    ttl = 5  # Redis counts real seconds, so this is the margin for a pause of this process.
    async with RedisPayloads(redis_server.url) as payloads, running(manager.run):
        handle = await manager.grant(payloads, ttl)
        await payloads.put(handle.lease_id, {"a": (b"1",)})
        await trio.sleep(2.5 * ttl)
        assert await payloads.get(handle.lease_id, ["a"]) == {"a": (b"1",)}
        handle.release()

        async def gone() -> bool:
            return not await payloads.get(lease_id, ["a"])

        lease_id = handle.lease_id
        await eventually(gone, within=20, poll=0.1)


async def test_thousands_of_leases_are_renewed(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        granted = [(await payloads.grant(60)).id for _ in range(20)]
        others = range(1, 2500)
        answers = await payloads.keep_alive([*others, *granted])
        assert answers == dict.fromkeys(others, 0.0) | dict.fromkeys(granted, 60.0)


async def test_a_closed_store_can_be_opened_again(redis_server: RedisServer) -> None:
    payloads = RedisPayloads(redis_server.url)
    async with payloads:
        lease_id = (await payloads.grant(60)).id
    async with payloads:
        assert await payloads.keep_alive([lease_id]) == {lease_id: 60.0}
        with pytest.raises(KeyError, match="as it is"):
            async with RedisPayloads(redis_server.url):
                raise KeyError("as it is")


@pytest.mark.parametrize("how", ["aclose", "cancel"])
async def test_close_fails_calls_in_flight(own_server: RedisServer, how: str, caplog: pytest.LogCaptureFixture) -> None:
    with trio.CancelScope() as scope, trio.fail_after(4):  # the call timeout is 5 s
        async with RedisPayloads(own_server.url) as payloads:
            lease_id = (await payloads.grant(60)).id
            own_server.pause()
            async with trio.open_nursery() as nursery:

                async def fails() -> None:
                    with pytest.raises((StoreClosed, StoreUnavailable)):
                        await payloads.get(lease_id, ["a"])

                for _ in range(3):  # one uses the pooled connection, and two wait for authentication
                    nursery.start_soon(fails)
                await trio.sleep(0.2)
                if how == "cancel":
                    scope.cancel()
                else:
                    await payloads.aclose()
    assert scope.cancelled_caught == (how == "cancel")
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []
