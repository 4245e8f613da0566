"""Leases follow the database's clock, and a paused or killed client blocks nobody."""

import signal
import tempfile
from pathlib import Path

import pytest
import trio

from leases import open_payloads, open_store
from tests._missing import skip_or_fail
from tests._polling import until as eventually
from tests._postgres import PostgresServer, sql, until
from tests._subprocess import Child, environment

from ._helpers import put, receive

pytestmark = pytest.mark.system

CLIENT = """
import sys, trio
from leases import *

async def repeat(call):
    while True:
        await call()

async def main():
    async with open_store(sys.argv[1]) as store, open_payloads(store) as payloads, trio.open_nursery() as nursery:
        await store.grant(600, lease_id=2)
        await store.put("child", b"", lease=2)

        async def churn():
            await store.put("churn", bytes(500_000), lease=(lease := (await store.grant(600)).id))
            await store.revoke(lease)

        nursery.start_soon(repeat, churn)
        nursery.start_soon(repeat, lambda: store.keep_alive([1]))
        nursery.start_soon(repeat, lambda: store.commit([], [Put("key", b"", lease=1), List("large/")]))
        nursery.start_soon(repeat, lambda: payloads.put(1, {"payload": (bytes(4_000_000),)}))
        print("running", flush=True)

trio.run(main)
"""


def faketime(clock):
    """Return the environment of a process whose wall clock has the offset that is in the file `clock`."""
    if not (libraries := sorted(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"))):
        skip_or_fail("changing a process's wall clock needs libfaketime: apt install libfaketime")
    names = "LD_PRELOAD", "FAKETIME_TIMESTAMP_FILE", "FAKETIME_NO_CACHE", "DONT_FAKE_MONOTONIC"
    return dict(zip(names, map(str, (libraries[0], clock, 1, 1)), strict=True))


async def test_a_paused_or_killed_client_with_a_wrong_clock_affects_nobody(postgres_url, tmp_path):
    (clock := tmp_path / "clock").write_text("+10d")
    async with open_store(postgres_url) as store, open_payloads(store) as payloads:

        async def use_the_same_rows():
            assert await store.keep_alive([1]) == {1: 600}
            await payloads.put(1, {"payload": (b"",)})
            await store.compact(await put(store, "key"))

        await store.grant(600, lease_id=1)
        for number in range(8):  # The reply that lists them exceeds the socket buffers.
            await put(store, f"large/{number}", bytes(1_000_000))
        with Child("-c", CLIENT, postgres_url, env=environment() | faketime(clock)) as child:
            await trio.to_thread.run_sync(child.expect, "running")
            for step in range(8):
                await trio.sleep(step / 200)
                child.signal(signal.SIGSTOP)
                await use_the_same_rows()
                child.signal(signal.SIGCONT)
            assert child.process.poll() is None
        await use_the_same_rows()
        assert 500 < (await store.time_to_live(2)).remaining < 600


@pytest.mark.parametrize("missing", [5, 500_000], ids=["sync", "arguments"])
async def test_a_client_that_stops_sending_in_a_statement_blocks_nobody(postgres, postgres_url, missing):
    stalled = trio.Event()

    async def serve(client):
        async def forward(source, target):
            pending = b""
            async for data in source:
                pending += data
                if b"stall" not in pending or source is not client:
                    await target.send_all(pending)
                    pending = b""
                elif len(pending) > 1_000_000 and pending.endswith(b"S\0\0\0\4"):
                    await target.send_all(pending[:-missing])
                    stalled.set()
                    await trio.sleep_forever()

        async with client, await trio.open_tcp_stream("127.0.0.1", postgres.port) as server, trio.open_nursery() as n:
            n.start_soon(forward, server, client)
            await forward(client, server)
            n.cancel_scope.cancel()

    async with open_store(postgres_url) as store, trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        endpoint = f"127.0.0.1:{listener.socket.getsockname()[1]}"
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        async with open_store(postgres_url.replace(postgres.endpoint, endpoint)) as other, trio.open_nursery() as inner:
            inner.start_soon(put, other, "stall", bytes(1_000_000))
            await stalled.wait()
            if missing == 5:
                await until(postgres_url, "SELECT 1 FROM tenure_live")
            await put(store, "stall", b"next")
            assert (await store.get("stall")).value == b"next"
            nursery.cancel_scope.cancel()


async def test_steps_of_the_server_clock_expire_no_lease_early_or_late(caplog, frequent_checks):
    with tempfile.NamedTemporaryFile("w", buffering=1) as clock:
        Path(clock.name).chmod(0o644)  # noqa: ASYNC240

        def set_clock(offset):
            clock.seek(0)
            clock.write(f"{offset}\n")

        set_clock("+0d")
        with PostgresServer(environment=faketime(clock.name)) as server:
            async with open_store(f"{server.url()}?timeout=60") as store:
                await store.grant(600, lease_id=1)
                set_clock("+1d")
                await eventually(lambda: "jumped" in caplog.text)
                assert (await store.time_to_live(1)).remaining > 500
                await store.grant(600, lease_id=2)
                async with store.watch("", after=await store.put("key", b"", lease=2)) as stream:
                    sql(server.url(), "UPDATE tenure_leases SET ttl = 1 WHERE id = 2")
                    set_clock("-1d")
                    assert (await receive(stream, 1))[0].key == "key"
                assert (await store.time_to_live(1)).remaining > 500
