"""The operator soak: worker processes on real etcd and Redis go through deploys, outages and failovers.

Every accepted job must be handled, and every process must survive until SIGTERM and then exit with status 0.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from contextlib import ExitStack
from pathlib import Path

import trio

from actors.mq import Outgoing, channels, open_kv_client
from actors.testing import eventually
from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer, SentinelServer
from tools.conformance import ROOT

from . import _operator_service
from ._operator_service import CONCURRENCY, LIMITS, SETTINGS, TTL, payload_of

TIMEOUT = 90
_REDIS_FLAGS = ("--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0")
_SENTINEL_SETTINGS = ("sentinel down-after-milliseconds main 8000", "sentinel failover-timeout main 5000")


class Service:
    """One `tenure run` process and the events that it has printed."""

    def __init__(self, role, log):
        self.role = role
        self.log = log
        self.events = defaultdict(list)
        self.is_stopping = False
        self._exited = trio.Event()

    async def run(self, environment, task_status):
        command = [Path(sys.executable).with_name("tenure"), "run", f"{_operator_service.__name__}:{self.role}"]
        with self.log.open("wb") as log:
            self._process = await trio.lowlevel.open_process(
                command, cwd=ROOT, env=os.environ | environment, stdout=subprocess.PIPE, stderr=log
            )
        try:
            task_status.started()
            rest = b""
            async for data in self._process.stdout:
                *lines, rest = (rest + data).split(b"\n")
                for line in lines:
                    event, job = line.decode().split()
                    self.events[event].append(job)
            status = await self._process.wait()
        finally:
            self._process.kill()
        assert self.is_stopping, f"{self.log.stem} exited by itself with status {status}"
        assert status == 0, f"{self.log.stem} exited with status {status} after SIGTERM"
        assert Counter(self.events["started"]) == Counter(self.events["handled"]), "a handler was interrupted"
        self._exited.set()

    async def stop(self):
        self.is_stopping = True
        self._process.terminate()
        with trio.fail_after(TIMEOUT):
            await self._exited.wait()

    async def wait_for_progress(self, jobs=10):
        done = self.events["accepted" if self.role == "producer" else "handled"]
        goal = len(done) + jobs

        def has_progressed():
            assert len(done) >= goal, f"{self.log.stem} makes no progress"
            return True

        await eventually(has_progressed, TIMEOUT, poll=0.1)


class Deployment:
    """One producer and two workers, etcd, and a Redis primary with a replica and a Sentinel."""

    def __init__(self, stack, say):
        self.services = []
        self._say = say
        self._logs = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self._etcd = stack.enter_context(EtcdServer(name="operator"))
        self._primary = stack.enter_context(RedisServer(*_REDIS_FLAGS))
        self._replica = stack.enter_context(RedisServer(*_REDIS_FLAGS))
        self._replica.ask("REPLICAOF", "127.0.0.1", str(self._primary.port))
        self._sentinel = stack.enter_context(SentinelServer(self._primary, *_SENTINEL_SETTINGS))
        self._etcd_url = self._etcd.url("operator")
        # Redis replicates asynchronously, so without min-replicas a failover drops acknowledged writes.
        self._redis_url = f"redis+sentinel://{self._sentinel.endpoint}/main?min-replicas=1"
        self._backlog = []

    async def run(self):
        async with trio.open_nursery() as self._nursery:
            for scenario in (
                self.start_all,
                self.rolling_deploy,
                self.full_stop,
                self.etcd_outage,
                self.redis_restart,
                self.planned_redis_failover,
                self.redis_primary_crash,
                self.scale_out,
            ):
                began = trio.current_time()
                await scenario()
                for service in self._running():
                    await service.wait_for_progress()
                accepted = await self._wait_until_handled()
                self._say(
                    f"{scenario.__name__:24} {trio.current_time() - began:5.1f} s, "
                    f"{accepted} jobs accepted and handled so far, {self._duplicates()} duplicates"
                )
        await self._audit()

    # ---------------------------------------------------------------- scenarios

    async def start_all(self):
        for role in ("worker", "worker", "producer"):
            await self._start(role)

    async def rolling_deploy(self):
        for old in self._running():
            await (await self._start(old.role)).wait_for_progress()
            await old.stop()
        await self._wait_until_handled()
        assert not self._duplicates(), "a graceful deploy repeated jobs"

    async def full_stop(self):
        await self._stop("worker")
        await self._running("producer")[0].wait_for_progress(50)
        await self._stop("producer")
        await trio.sleep(3 * TTL)
        await self.start_all()

    async def etcd_outage(self):
        await self._add_backlog(100, seconds=0.2)
        self._etcd.kill()
        await trio.sleep(3 * TTL)
        self._etcd.launch()
        await self._etcd.ready()

    async def redis_restart(self):
        await self._add_backlog(100, seconds=0.2)
        self._primary.kill()
        await trio.sleep(2)
        self._primary.launch()
        await self._primary.ready()

    async def planned_redis_failover(self):
        await self._wait_for_replica()
        await self._add_backlog(100, seconds=0.2)
        assert self._sentinel.ask("SENTINEL", "FAILOVER", "main") == b"+OK\r\n"
        await self._wait_for_promotion()

    async def redis_primary_crash(self):
        await self._wait_for_replica()
        await self._add_backlog(100, seconds=0.2)
        self._primary.kill()
        await self._wait_for_promotion()
        self._replica.launch()  # as its service manager would; Sentinel then demotes it

    async def scale_out(self):
        await self._stop("producer")
        await self._running("worker")[0].stop()
        await self._wait_until_handled()
        await trio.sleep(TTL)
        jobs = await self._add_backlog(60 * CONCURRENCY, seconds=1)
        for _ in range(3):
            await self._start("worker")
        await self._wait_until_handled()
        shares = [len(jobs & set(worker.events["handled"])) for worker in self._running()]
        self._say(f"Four workers split a backlog of {len(jobs)} jobs: {shares}")
        assert min(shares) >= len(jobs) / 8, "a worker got less than half of an equal share"
        await self._stop("worker")

    # ---------------------------------------------------------------- steps and checks

    async def _start(self, role):
        service = Service(role, self._logs / f"{role}-{len(self.services)}.log")
        self.services.append(service)
        await self._nursery.start(service.run, {"SOAK_ETCD": self._etcd_url, "SOAK_REDIS": self._redis_url})
        return service

    async def _stop(self, role):
        for service in self._running(role):
            await service.stop()

    def _running(self, role=None):
        return [service for service in self.services if not service.is_stopping and role in (None, service.role)]

    def _events(self, name):
        return [job for service in self.services for job in service.events[name]]

    def _duplicates(self):
        handled = self._events("handled")
        return len(handled) - len(set(handled))

    async def _add_backlog(self, count, seconds):
        """Put a burst of jobs, so that the next event finds unfetched payloads in the stores."""
        jobs = [f"backlog-{len(self._backlog) + number}" for number in range(count)]
        with trio.fail_after(TIMEOUT):
            async with (
                open_kv_client(self._etcd_url, payload=self._redis_url, limits=LIMITS) as kv,
                kv.producer("jobs", **SETTINGS) as producer,
            ):
                await producer.put_many(Outgoing(payload_of(job), {"job": job, "seconds": seconds}) for job in jobs)
        self._backlog += jobs
        return set(jobs)

    async def _wait_until_handled(self):
        accepted = {*self._events("accepted"), *self._backlog}

        def all_handled():
            missing = sorted(accepted.difference(self._events("handled")))
            assert not missing, f"{len(missing)} accepted jobs were not handled, such as {missing[:5]}"
            return True

        await eventually(all_handled, TIMEOUT, poll=0.2)
        return len(accepted)

    async def _wait_for_replica(self):
        await eventually(lambda: b"\r\nok\r\n" in self._sentinel.ask("SENTINEL", "REPLICAS", "main"), TIMEOUT, poll=0.2)

    async def _wait_for_promotion(self):
        port, query = b"%d" % self._replica.port, ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main")
        await eventually(lambda: port in self._sentinel.ask(*query), TIMEOUT, poll=0.2)
        self._primary, self._replica = self._replica, self._primary

    async def _audit(self):
        assert not self._events("corrupted")
        (channel,) = await channels(self._etcd_url)
        assert (channel.messages, channel.size, channel.dead_letters.messages) == (0, 0, 0), channel
        assert channel.producers == channel.consumers == channel.damaged == (), channel


def soak_operator(say):
    """Run all scenarios. On a failure, print the end of each process's log and raise."""
    with ExitStack() as stack:
        deployment = Deployment(stack, say)
        try:
            trio.run(deployment.run)
        except BaseException:
            for service in deployment.services:
                say(f"--- {service.log.name}\n{service.log.read_text()[-4000:]}")
            raise
    say("Operator soak passed")
