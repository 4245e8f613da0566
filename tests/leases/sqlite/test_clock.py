"""Leases across restarts, reboots and wall-clock jumps."""

import time
from types import SimpleNamespace

import pytest
import trio

from actors.mq import open_channels
from leases import NO_LEASE, open_payloads, open_store
from leases._sql.sqlite import _clock

from ._helpers import write_lock

YEAR = 365 * 86_400


@pytest.fixture
def machine(monkeypatch):
    machine = SimpleNamespace(uptime=5000.0, boot="first")
    monkeypatch.setattr(_clock, "uptime", lambda: machine.uptime)
    monkeypatch.setattr(_clock, "boot_id", lambda: machine.boot)
    return machine


async def test_lease_expires_while_no_process_has_the_file_open(url, machine):
    async with open_store(url) as store, open_payloads(store) as payloads:
        lease = (await store.grant(100)).id
        await store.put("a", b"", lease=lease)
        await payloads.put(lease, {"a": (b"",)})
    machine.uptime += 100
    async with open_store(url) as store, open_payloads(store) as payloads:
        assert await store.get("a") is None
        assert await payloads.get(lease, ["a"]) == {}


@pytest.mark.parametrize(("boot", "uptime"), [("second", 3.0), ("second", YEAR), ("first", 3.0)])
async def test_lease_resumes_after_a_reboot(url, machine, boot, uptime):
    async with open_store(url) as store:
        lease = (await store.grant(100)).id
        machine.uptime += 30
        revision = await store.put("a", b"", lease=lease)
    machine.boot, machine.uptime = boot, uptime
    async with open_store(url) as store:
        assert (await store.time_to_live(lease)).remaining == 70
    machine.uptime += 69
    async with open_store(url) as store:
        assert (await store.time_to_live(lease)).remaining == 1
        machine.uptime += 1
        assert await store.create("a", b"", lease=NO_LEASE) > revision


async def test_jobs_survive_a_shutdown_longer_than_their_retention(url, machine):
    jobs = [b"small", bytes(range(256)) * 20_000]
    async with open_channels(url) as kv, kv.producer("jobs", retention=3600) as producer:
        await producer.put_many(jobs)
    machine.boot, machine.uptime = "second", YEAR
    async with open_channels(url) as kv, kv.consumer("jobs") as consumer:
        with trio.fail_after(30):
            assert [bytes((await consumer.get()).payload) for _ in jobs] == jobs


@pytest.mark.parametrize("jump", [YEAR, -YEAR])
async def test_wall_clock_jump_does_not_affect_leases(url, monkeypatch, jump):
    async with open_store(url) as store:
        lease = (await store.grant(1000)).id
        monkeypatch.setattr(time, "time", lambda real=time.time: real() + jump)
        monkeypatch.setattr(time, "time_ns", lambda real=time.time_ns: real() + jump * 10**9)
        async with open_store(url) as other:
            for client in (store, other):
                assert 900 < (await client.time_to_live(lease)).remaining <= 1000


async def test_expiry_waits_for_the_write_lock_but_cannot_be_undone(url, path, machine):
    async with open_store(url) as store:
        lease = (await store.grant(10)).id
        with write_lock(path):
            machine.uptime += 11
            assert (await store.time_to_live(lease)).remaining == 0
        assert await store.keep_alive([lease]) == {lease: 0}
