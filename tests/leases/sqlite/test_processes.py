"""Processes that share a file and are killed, paused or out of disk space."""

import os
import shutil
import signal
import subprocess

import pytest
import trio

from actors.mq import open_channels
from leases import NO_LEASE, Removed, StoreUnavailable, open_store
from tests._clocks import real_time

from ._helpers import CHILD, child, read_lines, sql

pytestmark = pytest.mark.system


async def kill_after(lines, acknowledged, *arguments):
    async with child(*arguments) as process:
        output = await read_lines(process, lines)
        await trio.sleep(lines % 7 / 1000)  # varies the point of the transaction at which it dies
        process.kill()
        async for data in process.stdout:
            output += data
        assert await process.wait() == -signal.SIGKILL
    acknowledged.extend(output.split())


@pytest.mark.parametrize("rounds", [1, pytest.param(10, marks=pytest.mark.slow)])
async def test_sigkill_loses_no_acknowledged_transaction(url, path, rounds):
    acknowledged = []
    for round_ in range(rounds):
        async with trio.open_nursery() as nursery:
            for lines in (20, 40, 60):
                nursery.start_soon(kill_after, lines + round_, acknowledged, "increment", f"{url}?timeout=60")
    async with open_store(url) as store:
        counter = await store.get("counter")
        assert int(counter.value) == counter.version == await store.count("entry/")
    assert len(set(acknowledged)) == len(acknowledged), "two processes won the same compare-and-swap"
    assert max(map(int, acknowledged)) <= counter.version <= len(acknowledged) + 3 * rounds
    assert sql(path, "PRAGMA integrity_check") == [("ok",)]


async def test_accepted_messages_survive_killed_producers(url):
    accepted = []
    async with trio.open_nursery() as nursery:
        for name, lines in (("a", 50), ("b", 80)):
            nursery.start_soon(kill_after, lines, accepted, "produce", url, name)
    missing = set(accepted)
    async with open_channels(url) as kv, kv.consumer("jobs") as jobs:
        with trio.move_on_after(30):
            while missing:
                message = await jobs.get()
                missing.discard(bytes(message.payload).strip())
                await message.ack()
    assert not missing


async def test_watcher_sees_the_lease_of_a_killed_process_expire(url):
    async with open_store(url) as store, child("hold_lease", url) as process:
        revision = int(await read_lines(process, 1))
        async with store.watch("holder", after=revision) as stream:
            process.kill()
            with trio.fail_after(30):
                batch = await stream.receive()
    assert batch.changes == (Removed("holder", batch.revision),)


@pytest.mark.parametrize("end", [signal.SIGCONT, signal.SIGKILL], ids=["resumed", "killed"])
async def test_paused_lock_holder_blocks_only_writes(url, path, end, slow_clock):
    async with open_store(url) as store, child("pause_before_commit", url) as process:
        await trio.to_thread.run_sync(os.waitpid, process.pid, os.WUNTRACED)
        async with open_store(f"{url}?timeout=1") as impatient:
            with real_time(slow_clock), pytest.raises(StoreUnavailable, match=r"write lock.*paused"):
                await impatient.put("timed out", b"", lease=NO_LEASE)
            with real_time(slow_clock), trio.move_on_after(0.05) as scope:
                await store.put("cancelled", b"", lease=NO_LEASE)
            assert scope.cancelled_caught
            async with trio.open_nursery() as nursery:
                nursery.start_soon(lambda: store.put("waited", b"", lease=NO_LEASE))
                await trio.sleep(0.01)
                assert await store.count("") == 0
                process.send_signal(end)
            await process.wait()
        keys = [item.key for item in (await store.range("")).items]
    assert keys == (["paused", "waited"] if end == signal.SIGCONT else ["waited"])
    assert sql(path, "PRAGMA integrity_check") == [("ok",)]


def test_full_disk_rejects_writes_until_there_is_space(tmp_path):
    script = 'mount -t tmpfs -o size=8m tmpfs "$0" && exec "$@"'
    on_small_disk = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, tmp_path]
    if not shutil.which("unshare") or subprocess.run([*on_small_disk, "true"], check=False).returncode:
        pytest.skip("cannot mount a tmpfs in a private namespace")
    subprocess.run([*on_small_disk, *CHILD, "fill_disk", tmp_path], check=True)


def test_write_errors_lose_nothing(url, path):
    subprocess.run([*CHILD, "exceed_file_size_limit", url], check=True)
    assert sql(path, "PRAGMA integrity_check") == [("ok",)]
