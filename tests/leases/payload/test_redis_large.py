"""Atomicity of large Redis values under failures."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from functools import partial
from math import inf
from pathlib import Path

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors.testing import eventually
from leases import LeaseNotFound, PermissionRefused, RecordDamaged, RedisPayloads, StoreFull, StoreUnavailable
from leases.payload import Parts
from lifecycle._util._background import running
from tests.project.tutorial_runner import marked_blocks

from ._redis import RedisServer, key

SIZES = (300_000, 1_500_000, 5_000_000)  # two single-field values and one with two chunks
FIELDS = b":8\r\n"  # with one value of each size: the TTL, three records and four data fields


def values(mark: bytes) -> dict[str, Parts]:
    """Return one value of each size."""
    return {f"{size}": (b"head", mark * size) for size in SIZES}


class Relay:
    """A proxy that forwards a limited number of request bytes, then closes all connections."""

    def __init__(self, port: int) -> None:
        self.passed = 0
        self.most = inf
        self._port = port

    @asynccontextmanager
    async def open(self) -> AsyncGenerator[str]:
        """Start the proxy and provide its Redis URL."""
        async with trio.open_nursery() as nursery:
            (listener,) = await nursery.start(partial(trio.serve_tcp, self._serve, 0, host="127.0.0.1"))
            yield f"redis://127.0.0.1:{listener.socket.getsockname()[1]}"
            nursery.cancel_scope.cancel()

    async def _serve(self, client: trio.SocketStream) -> None:
        async with client, await trio.open_tcp_stream("127.0.0.1", self._port) as server:

            async def back() -> None:
                async for data in server:
                    await client.send_all(data)
                await trio.sleep_forever()

            async with running(back):
                while self.passed < self.most and (data := await client.receive_some()):
                    some = data[: int(min(len(data), self.most - self.passed))]
                    self.passed += len(some)
                    await server.send_all(some)


@pytest.mark.parametrize("lease", ["there", "gone"])
async def test_interrupted_put_is_atomic(own_server: RedisServer, lease: str) -> None:
    relay, old, new = Relay(own_server.port), values(b"o"), values(b"n")
    async with relay.open() as url, RedisPayloads(own_server.url) as direct:
        lease_id = (await direct.grant(600)).id
        async with RedisPayloads(url) as payloads:
            before = relay.passed
            await payloads.put(lease_id, new)
            whole = relay.passed - before
        # Cut just before the end, after the values, and within the values.
        for missing in (1, 12, 40, 200, 400, 700, whole // 3, whole - 50):
            await direct.put(lease_id, old)
            relay.most = inf
            async with RedisPayloads(url) as payloads:
                if lease == "gone":
                    await direct.revoke(lease_id)
                relay.most = relay.passed + whole - missing
                with pytest.raises(StoreUnavailable):
                    await payloads.put(lease_id, new)
            # The server has seen the disconnect.
            await eventually(lambda: own_server.ask("CLIENT", "LIST").count(b"\nid=") <= 3)
            if lease == "gone":
                assert own_server.ask("EXISTS", key(lease_id)) == b":0\r\n"
                await direct.grant(600, lease_id=lease_id)
            else:
                assert await direct.get(lease_id, list(old)) == old
                assert own_server.ask("HLEN", key(lease_id)) == FIELDS


async def test_put_under_a_missing_lease_leaves_no_data(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(600)).id
        await payloads.revoke(lease_id)
        with pytest.raises(LeaseNotFound):
            await payloads.put(lease_id, values(b"n"))
        assert redis_server.ask("EXISTS", key(lease_id)) == b":0\r\n"
        redis_server.ask("HSET", key(lease_id), "field", "of another program", "+300000", "as well")
        with pytest.raises(LeaseNotFound):
            await payloads.put(lease_id, {"other": (bytes(300_000),)})
        assert redis_server.ask("HLEN", key(lease_id)) == b":2\r\n"
        redis_server.ask("DEL", key(lease_id))
        redis_server.ask("SET", key(lease_id), "text")
        with pytest.raises(RecordDamaged):
            await payloads.put(lease_id, values(b"n"))
        assert redis_server.ask("GET", key(lease_id)) == b"$4\r\ntext\r\n"


async def test_full_server_preserves_the_old_value(own_server: RedisServer) -> None:
    async with RedisPayloads(own_server.url) as payloads:
        lease_id = (await payloads.grant(600)).id
        old = values(b"o")
        await payloads.put(lease_id, old)
        _, _, used = own_server.ask("INFO", "memory").decode().partition("used_memory:")
        for more in (-100_000, 100_000, 2_000_000, 5_000_000):  # no free memory, or less than the request needs
            own_server.ask("CONFIG", "SET", "maxmemory", f"{int(used.split()[0]) + more}")
            with pytest.raises(StoreFull):
                await payloads.put(lease_id, values(b"n"))
            assert await payloads.get(lease_id, list(old)) == old
            assert own_server.ask("HLEN", key(lease_id)) == FIELDS
        own_server.ask("CONFIG", "SET", "maxmemory", "0")
        await payloads.put(lease_id, values(b"n"))
        assert await payloads.get(lease_id, list(old)) == values(b"n")


async def test_oversized_descriptor_allocates_no_memory(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id, mark = (await payloads.grant(60)).id, "0123456789abcdef"
        redis_server.ask("HSET", key(lease_id), "+a", f"1 {mark} 1 {10**14}", f".{mark}:1", "x" * 50_000)
        redis_server.ask("HSET", key(lease_id), "+b", f"1 {mark} 0 {10**14}", "=b", "x" * 50_000)
        for name in ("a", "b"):
            with pytest.raises(RecordDamaged):
                await payloads.get(lease_id, [name])


async def test_replaced_and_deleted_values_leave_nothing(redis_server: RedisServer) -> None:
    async with RedisPayloads(redis_server.url) as payloads:
        lease_id = (await payloads.grant(60)).id
        for size in (*SIZES, 5, *reversed(SIZES), 70_000):
            await payloads.put(lease_id, {"a": (b"x" * size,)})
            assert await payloads.get(lease_id, ["a"]) == {"a": (b"x" * size,)}
        assert redis_server.ask("HLEN", key(lease_id)) == b":3\r\n"
        assert await payloads.delete(lease_id, ["a"]) == 1
        assert redis_server.ask("HLEN", key(lease_id)) == b":1\r\n"


async def test_a_value_is_stored_as_it_was_when_it_was_put(own_server: RedisServer) -> None:
    async with RedisPayloads(own_server.url) as payloads:
        lease_id = (await payloads.grant(600)).id
        frame = bytearray(b"o" * 7_000_000)
        own_server.pause()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(payloads.put, lease_id, {"a": (memoryview(frame),)})
            await wait_all_tasks_blocked()  # the request is in flight, up to the socket buffer size
            frame[:] = b"n" * len(frame)
            own_server.resume()
        assert await payloads.get(lease_id, ["a"]) == {"a": (b"o" * len(frame),)}


def documented_settings() -> list[str]:
    (block,) = marked_blocks("test_documented_settings_keep_values_through_a_restart")
    return block.splitlines()


async def test_documented_settings_keep_values_through_a_restart(tmp_path: Path) -> None:
    (password := tmp_path / "password").write_text("PASSWORD")
    stored = {"small": (b"1",), **values(b"n")}
    with RedisServer(*(word for line in documented_settings() for word in f"--{line}".split())) as server:
        url = f"redis://tenure@{server.endpoint}?password-file={password}"
        async with RedisPayloads(url) as payloads:
            lease_id = (await payloads.grant(600)).id
            await payloads.put(lease_id, {"small": (b"1",)})
            await payloads.put(lease_id, values(b"n"))
        server.terminate()
        server.start()
        assert server.ask("DBSIZE").startswith(b"-NOAUTH")
        await eventually(lambda: "Ready to accept" in server.log.rpartition("Server initialized")[2], within=30)
        async with RedisPayloads(f"redis://tenure@{server.endpoint}?password-file={password}") as payloads:
            assert await payloads.get(lease_id, list(stored)) == stored


async def test_documented_acl_is_sufficient(own_server: RedisServer, tmp_path: Path) -> None:
    commands = [word[1:] for word in documented_settings()[-1].split() if word.startswith("+")]
    assert {"eval", "multi", "exec"} < set(commands)
    password = tmp_path / "password"
    password.write_text("a secret")
    rights = ["~tenure:payloads:*", *[f"+{command}" for command in commands]]
    url = f"redis://frames@{own_server.endpoint}?password-file={password}"
    own_server.ask("ACL", "SETUSER", "frames", "on", ">a secret", *rights)
    async with RedisPayloads(url) as payloads:
        lease_id = (await payloads.grant(60)).id
        stored = {"small": (b"1",), **values(b"n")}
        await payloads.put(lease_id, {"small": (b"1",)})
        await payloads.put(lease_id, values(b"n"))
        assert await payloads.get(lease_id, list(stored)) == stored
        assert (await payloads.usage(lease_id)).count == len(await payloads.names(lease_id)) == 4
        assert await payloads.keep_alive([lease_id]) == {lease_id: 60.0}
        assert (await payloads.time_to_live(lease_id)).ttl == 60
        assert await payloads.delete(lease_id, list(stored)) == 4
        own_server.ask("ACL", "SETUSER", "frames", "-hset")
        with pytest.raises(PermissionRefused):
            await payloads.put(lease_id, values(b"n"))
        assert await payloads.names(lease_id) == []
        await payloads.revoke(lease_id)
