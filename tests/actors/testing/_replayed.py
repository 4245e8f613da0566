"""Programs on the virtual clock. As a script, this prints the digest of each one's run for the given seeds."""

import gc
import hashlib
import json
import logging
import sys
from dataclasses import dataclass

import trio

from actors import Actor, Request, handles
from actors.app import App, JobEnded, current_job
from actors.entities import Entity
from actors.mq import open_channels
from actors.testing import eventually, open_test_system, run_virtual
from leases import MemberInfo, MemoryStore, open_leases
from leases.memory._faults import MemoryFaults


@dataclass
class Order(Request[int]):
    item: str


@dataclass
class Expire:
    pass


async def app_channel_and_lock(log):
    app, done = App("shop", "embedded:"), []

    async with (
        open_channels("embedded:") as client,
        open_leases("embedded:") as leases,
        client.producer("events") as producer,
        client.consumer("events") as consumer,
    ):

        @app.job(concurrency=3)
        async def step(name: str) -> None:
            if current_job().attempt < 3:
                raise ConnectionError
            async with leases.claim("stock", ttl=10):
                await trio.sleep(0.2)
                await producer.put(name)

        async with app.open():
            for name in "abcdef":
                await step.enqueue(name)
            while len(done) < 6:
                done.append(message := await consumer.get())
                log(message.payload)
                await message.ack()


async def entities_and_singleton(log):
    app, ended = App("shop", "embedded:"), []
    orders = app.topic("orders", str)

    @app.job(keep_result=60)
    async def ship(item: str) -> str:
        if current_job().attempt == 1:
            raise ConnectionError
        return item

    @app.entity
    class Cart(Entity[Order | Expire | JobEnded, int]):
        @handles(Order)
        def order(self, msg):
            self.state += 1
            self.enqueue(ship, msg.item)
            self.publish(orders, msg.item)
            self.remind("expire", Expire(), after=7.3)
            return self.state

        @handles(Expire)
        def expire(self, msg):
            log(f"expired {self.key}")
            self.tell(Cart, "audit", Order("late")) if self.key != "audit" else None

        @handles(JobEnded)
        def end(self, msg):
            log(f"shipped {self.key}")
            ended.append(msg)

    class Leader(Actor[Order]):
        async def started(self):
            log("leader")

        @handles(Order)
        def order(self, msg):
            return 0

    app.actor(Leader, singleton=True)
    async with app.open(), trio.open_nursery() as nursery:
        for key in "ada", "ben", "cy", "di":
            nursery.start_soon(app.ref(Cart, key).ask, Order(key))
        await ship.options(delay=1.5, lock="one").enqueue("delayed")
        log(await ship.result(await ship.options(lock="one", unique="u").enqueue("direct"), timeout=600))
        await eventually(lambda: len(ended) == 8, within=600, poll=1)
        await trio.sleep(400)


async def faulty_store(log):
    """Clients of their own share a channel and a lock, in a store that fails some requests."""
    store = MemoryStore()

    async def member(name):
        control = store.client(name, faults := MemoryFaults(ord(name)))
        async with (
            open_channels(control) as client,
            open_leases(control) as leases,
            client.producer("work", capacity=4) as producer,
            client.consumer("work") as consumer,
        ):
            for operation in "commit", "transact", "create", "delete":
                faults.rate(operation, "lost_reply", 0.1)
                faults.rate(operation, "slow", 0.8, delay=(0.001, 0.02))
            for number in range(4):
                async with leases.claim("turn", ttl=5):
                    await producer.put(f"{name}{number}", delay=0.05)
                log(f"{name} got {(message := await consumer.get()).payload}")
                await message.ack()
            faults.clear()

    async with trio.open_nursery() as nursery:
        for name in "xyz":
            nursery.start_soon(member, name)


async def members_and_leader(log):
    store = MemoryStore()

    async def member(name):
        async with (
            open_leases(store.client(name)) as leases,
            leases.join(MemberInfo(name, f"unix:{name}"), ttl=3),
            leases.election("leader", ttl=3).campaign(name.encode()),
            leases.mutex("ids", ttl=3),
        ):
            log(f"{name} leads, with ID {await leases.ids('orders').next()}")
            await trio.sleep(10)

    async with trio.open_nursery() as nursery:
        for name in "wxyz":
            nursery.start_soon(member, name)


async def dropped_handle(log):
    """The finalizer of a producer in a reference cycle wakes its actor."""
    async with open_channels("embedded:") as client:
        for _ in range(10):
            cycle = [await client.open_producer("events")]
            cycle.append(cycle)
            cycle = [[] for _ in range(300)]
            await trio.sleep(1)
    log("closed")


PROGRAMS = [app_channel_and_lock, entities_and_singleton, faulty_store, members_and_leader, dropped_handle]


class Steps(trio.abc.Instrument):
    def __init__(self):
        self.lines, self._numbers = [], {}

    def task_spawned(self, task):
        self._numbers[task] = len(self.lines)

    def task_exited(self, task):
        del self._numbers[task]

    def before_task_step(self, task):
        self.log(f"task {self._numbers.get(task)}")

    def log(self, text):
        self.lines.append(f"{trio.current_time()!r} {text}")


def trace(program, seed):
    """Return the time and the task of every step, with the program's own lines."""
    steps = Steps()

    async def main():
        async with open_test_system(seed=seed):
            await program(steps.log)

    run_virtual(main, seed=seed, instruments=[steps])
    return steps.lines


def digest(program, seed):
    return hashlib.sha256("\n".join(trace(program, seed)).encode()).hexdigest()


if __name__ == "__main__":
    logging.disable()
    seeds = [int(seed) for seed in sys.argv[1:]]
    gc.set_threshold(100 + seeds[0])
    print(json.dumps({each.__name__: {seed: digest(each, seed) for seed in seeds} for each in PROGRAMS}))
