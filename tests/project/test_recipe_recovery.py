"""The examples and recipes that use a store work again after an outage or a crash, and lose no confirmed work.

Each scenario runs the text of one program in a simulation. It replaces addresses, rates and scripted
input, but never the supervisors, so those under test are the ones that a reader would copy.
"""

from argparse import Namespace
from contextlib import suppress
from functools import partial
from itertools import count

import pytest
import trio

from actors import ActorError, System, open_system
from actors.mq import open_channels
from actors.testing import eventually, run_simulation
from leases import StoreError, open_leases
from tests.project._recipes import import_program, program_with
from tools.conformance import ROOT

pytestmark = pytest.mark.system

ETCD = "etcd://127.0.0.1:2379"
POSTGRES = "postgresql://127.0.0.1/recipes"
OUTAGE = 180
"""Seconds. This is twice the longest TTL here, a channel's default, and three windows of the recipes' restart limit."""

until = partial(eventually, within=120, poll=0.5)


def started_actors(system, body):
    """Return the paths of the started actors whose class or function is named `body`."""
    return [actor.path for actor in system.dump().actors if actor.body == body and actor.state in ("idle", "running")]


class Harness:
    """Runs a program on simulated hosts, collects what it prints, and injects faults."""

    def __init__(self, simulation, monkeypatch, fault):
        self.simulation = simulation
        self.monkeypatch = monkeypatch
        self.fault = fault
        self.hosts, self.systems, self.lines = [], [], []
        initialize = System.__init__

        def record_system(system, *args, **kwargs):  # Most programs open their own system, and do not expose it.
            initialize(system, *args, **kwargs)
            self.systems.append(system)

        monkeypatch.setattr(System, "__init__", record_system)
        monkeypatch.setenv("TENURE_STORE", POSTGRES)

    def load(self, source, replacing=()):
        """Import an example by its path, or a program of the manual by a part of its text."""
        text = (ROOT / source).read_text() if source.startswith("examples/") else program_with(source)
        module = import_program(text, self.monkeypatch, replacing)
        module.print = self.print
        return module

    def print(self, *values, flush=False):
        self.lines.append(" ".join(map(str, values)))

    def printed(self, prefix):
        """Return the rest of each line that begins with `prefix`."""
        return [line.removeprefix(prefix).strip() for line in self.lines if line.startswith(prefix)]

    async def prints_again(self, prefix=""):
        before = len(self.printed(prefix))
        await until(lambda: len(self.printed(prefix)) > before)

    async def start(self, main, *args):
        async def run():
            await main(*args)
            raise AssertionError("The program has ended")

        self.hosts.append(await self.simulation.start_host(f"host-{len(self.hosts)}", run))

    async def disrupt(self, *bodies):
        """Inject the test's fault. `bodies` names the classes and functions of the program's actors."""
        await trio.sleep(3)
        await self.fault(self, bodies)

    def crash(self, body):
        """Crash each started actor of this class or function. Return whether there was one."""

        async def fail():
            raise RuntimeError("Injected crash")

        has_crashed = False
        for system in self.systems:
            for path in started_actors(system, body):
                system._core.root.find(path).context.start_soon(fail)
                has_crashed = True
        return has_crashed


# -- the faults


async def refuse_calls(harness, bodies):
    harness.simulation.stop_store()
    await trio.sleep(OUTAGE)
    harness.simulation.start_store()


async def time_out_calls(harness, bodies):
    harness.simulation.partition(harness.hosts, "store")
    await trio.sleep(OUTAGE)
    harness.simulation.heal()


async def crash_each(harness, bodies):
    for body in bodies:
        assert harness.crash(body), f"No started actor is a {body}:\n{harness.systems[0].dump()}"
        await trio.sleep(6)  # longer than the window of the default restart limit


async def crash_each_in_an_outage(harness, bodies):
    """Make the actors start while the store is down. The outage itself has already stopped some of them."""
    harness.simulation.stop_store()
    for body in bodies:
        harness.crash(body)
        await trio.sleep(6)
    await refuse_calls(harness, bodies)


OUTAGES = [refuse_calls, time_out_calls]
CRASHES = [crash_each, crash_each_in_an_outage]


# -- locks, clusters and channels


async def in_system(main):
    async with open_system() as system:
        await main(system)


async def leader_example(harness):
    program = harness.load("examples/leader.py")

    async def candidate(name):
        async with open_leases(POSTGRES) as leases:
            await program.run_candidate(leases, name, harness.print)

    for name in program.NAMES:
        await harness.start(candidate, name)
    await until(lambda: harness.printed("leads"))
    await harness.disrupt("campaign")
    await until(lambda: len(harness.printed("leads")) > 1)
    tokens = [int(token) for token in harness.printed("leads")]
    assert tokens == sorted(set(tokens))


async def schedule_under_a_lock(harness):
    for name in ("east", "west"):
        program = harness.load('leases.claim("poller")', {"sqlite:locks.db": ETCD, "polling": f"{name} polls"})
        await harness.start(in_system, program.serve)
    await harness.disrupt("ScheduledTask", "Leader")
    await harness.prints_again()
    harness.lines.clear()
    await trio.sleep(30)
    assert harness.lines in (["east polls"] * 3, ["west polls"] * 3)


async def cluster_group(harness):
    keep_groups = {"if not asks:": "groups[name] = greeters\n        if not asks:"}
    program = harness.load('node.group("greeters"', {"Leases(store.client(name))": "Leases(store)", **keep_groups})
    program.groups = {}

    async def main():  # The nodes listen on loopback, so they must share a host.
        async with open_leases(ETCD) as leases, trio.open_nursery() as nursery:
            for name in ("east", "west"):
                nursery.start_soon(program.machine, name, leases.store, False)
            while True:
                await trio.sleep(1)
                for greeter in program.groups["east"].members:
                    with suppress(ActorError), trio.move_on_after(1):
                        harness.print(await greeter.ask(program.Greeter.greet()))

    await harness.start(main)
    await harness.disrupt("LeaseKeepalive", "WatchFollower", "NodeActor", "ClusterActor", "Greeter")
    for name in ("east", "west"):
        await harness.prints_again(f"hello from {name}")


async def check_delivery(harness, confirmation, completion):
    """Check that the program confirms more work, and completes all that it has confirmed. Return that work."""
    await harness.prints_again(confirmation)
    confirmed = set(harness.printed(confirmation))
    await until(lambda: confirmed <= set(harness.printed(completion)))
    return confirmed


async def cluster_example(harness):
    program = harness.load("examples/cluster.py", {"send_every(0.01,": "send_every(0.5,"})

    async def work(role):
        async with open_system(name=role) as system:
            await program.work(system, Namespace(name=role, role=role, store=POSTGRES, payload=POSTGRES))

    async def show_table():
        async with open_channels(POSTGRES) as client:
            await program.table(client, program.Frames())

    for role in ("producer", "consumer"):
        await harness.start(work, role)
    await harness.start(show_table)
    await harness.disrupt("produce", "ProducerActor", "ConsumerActor", "ChannelWorker")
    await check_delivery(harness, "put", "done")


async def work_queue(harness):
    store = {"sqlite:queue.db": POSTGRES}
    report = {'frame.payload, "from", frame.headers["camera"]': '"done", frame.payload'}
    worker = harness.load('ChannelWorker(client, "frames", process', store | report)
    producer = harness.load("class Camera(", store | {"system.wait_idle()": "send_frames(camera)"})

    async def send_frames(camera):
        for number in count():
            await camera.send(b"%d" % number)
            await trio.sleep(1)

    producer.send_frames = send_frames
    await harness.start(in_system, worker.work)
    await harness.start(producer.main)
    await harness.disrupt("Camera", "ProducerActor", "ConsumerActor", "ChannelWorker")
    await check_delivery(harness, "stored", "done")


async def components_example(harness):
    simulated_resources = {
        'Path("shop-data")': 'Path("/data")',
        '(DATA / "tubes").mkdir(parents=True, exist_ok=True)': "",
        'DATA / "tubes"': "DATA",
        'DATA / "recent"': '"/state/recent"',
        "unix:{DATA}/tubes.sock": "127.0.0.1:11300",
        "sqlite:{DATA}/shop.db": POSTGRES,
    }
    program = harness.load("examples/components.py", simulated_resources | {"FixedRate(0.5)": "FixedRate(3)"})
    await harness.start(in_system, program.serve)
    await harness.disrupt(
        *("LeaseKeepalive", "MetadataIo", "TubeServer", "Owner", "TubeWorker"),
        *("ProducerActor", "ConsumerActor", "ChannelWorker", "ScheduledTask"),
    )
    await check_delivery(harness, "accepted", "recorded")


# -- apps


async def run_app(app):
    async with app.open():
        await trio.sleep_forever()


async def disrupt_under_load(harness, app, request, *bodies):
    """Call `request(key)` with new keys before, during and after the fault. Return the keys of the confirmed calls."""
    confirmed, has_finished = [], False

    async def serve():
        async with app.open():
            for number in count(1):
                if not has_finished:
                    with suppress(ActorError, StoreError, trio.TooSlowError):
                        await request(str(number))
                        confirmed.append(str(number))
                await trio.sleep(2.9)  # The second request is then still being processed when the fault begins.

    await harness.start(serve)
    await eventually(lambda: confirmed, within=60)
    await harness.disrupt(*bodies)
    before = len(confirmed)
    await until(lambda: len(confirmed) > before)
    has_finished = True
    return set(confirmed)


async def background_job(harness):
    program = harness.load("async def place_order(address")
    confirmed = await disrupt_under_load(harness, program.app, program.place_order)
    await until(lambda: confirmed <= set(harness.printed("receipt sent to")))


async def cron_job(harness):
    await harness.start(run_app, harness.load("def nightly_report(").app)
    await harness.disrupt()
    await trio.sleep(15)  # A tick from before the fault must not count.
    await harness.prints_again("heartbeat")


async def app_actors(harness):
    await harness.start(run_app, harness.load("app.actor(FeedReader, singleton=True)").app)
    await harness.disrupt("Singleton", "PriceCache")
    await until(lambda: len(harness.printed("reading the feed")) > 1)
    assert started_actors(harness.systems[0], "PriceCache")


async def tutorial_bookings(harness):
    program = harness.load("class Show(Entity")
    show, book = program.app.ref(program.Show, "Hamlet"), program.Show.book
    confirmed = await disrupt_under_load(harness, program.app, lambda guest: show.ask(book(guest, 1)), "Show")
    await until(lambda: {f"{guest} a ticket for Hamlet" for guest in confirmed} <= set(harness.printed("sent")))


async def refund_workflow(harness):
    program = harness.load('class Order(Entity[Call["Order"] | JobEnded')
    order = partial(program.app.ref, program.Order)

    async def is_refunded(key):
        return await order(key).ask(program.Order.status()) == "refund succeeded"

    for key in await disrupt_under_load(
        harness, program.app, lambda key: order(key).send(program.Order.pay(40)), "Order"
    ):
        await until(partial(is_refunded, key))


async def fan_in_workflow(harness):
    program = harness.load("class Album(Entity")

    async def upload(key):
        await program.app.ref(program.Album, key).send(program.Album.upload(["a.png", "b.txt"]))

    confirmed = await disrupt_under_load(harness, program.app, upload, "Album")
    await until(lambda: harness.lines.count("done, 1 failed") >= len(confirmed))


async def topic_updates(harness):
    program = harness.load('app.topic("totals"')
    poll = program.app.ref(program.Poll, "lunch")

    async def vote(key):
        async with program.totals.subscribe("lunch") as updates:
            await poll.send(program.Poll.vote())
            with trio.fail_after(15), suppress(StopAsyncIteration):
                harness.print(key, await anext(aiter(updates)))

    confirmed = await disrupt_under_load(harness, program.app, vote, "Poll")
    assert harness.printed(f"{max(confirmed, key=int)} ")
    assert await poll.ask(program.Poll.total()) >= len(confirmed)


async def chat_example(harness):
    program = harness.load("examples/chat.py")
    room = program.app.ref(program.Room, "lobby")
    confirmed = await disrupt_under_load(harness, program.app, lambda key: room.send(program.Line(key, "hi")), "Room")
    assert confirmed <= {line.id for line in await room.ask(program.Room.history())}


async def shop_example(harness):
    without_asyncio = {"import asyncio": "import trio", "asyncio.sleep": "trio.sleep", ', loop="asyncio"': ""}
    shop = harness.load("examples/shop/app.py", without_asyncio)  # A simulation has no asyncio loop.
    # `load` omits the last statement, which imports the workflow from the real package.
    workflow = (ROOT / "examples/shop/workflow.py").read_text().replace("from .app import Order, app", "")
    exec(workflow, vars(shop))
    ref, orders = shop.app.ref, {}

    async def buy(key):
        await ref(shop.Cart, key).ask(shop.Cart.add("tea", 1))
        (order,) = await ref(shop.Cart, key).ask(shop.Cart.checkout())
        await ref(shop.Purchase, str(order.id)).ask(shop.Purchase.begin(order))
        orders[key] = str(order.id)

    async def has_ended(order):
        progress = await ref(shop.Purchase, order).ask(shop.Purchase.progress())
        receipt = await ref(shop.OrderStatus, order).ask(shop.OrderStatus.get())
        return receipt and progress.status in ("shipped", "compensated")  # The payment can time out in an outage.

    for key in await disrupt_under_load(harness, shop.app, buy, "Purchase", "Cart", "OrderStatus", "Sales"):
        await until(partial(has_ended, orders[key]))


WITH_ACTORS = [
    *(leader_example, cluster_example, components_example, chat_example, shop_example),
    *(schedule_under_a_lock, cluster_group, work_queue),
    *(app_actors, tutorial_bookings, refund_workflow, fan_in_workflow, topic_updates),
]
CASES = [(scenario, fault) for scenario in WITH_ACTORS for fault in OUTAGES + CRASHES]
CASES += [(scenario, fault) for scenario in (background_job, cron_job) for fault in OUTAGES]


@pytest.mark.actor_system(unread_failures=RuntimeError)
@pytest.mark.parametrize(("scenario", "fault"), CASES)
def test_program_recovers_and_loses_nothing_confirmed(scenario, fault, monkeypatch):
    async def run(simulation):
        await scenario(Harness(simulation, monkeypatch, fault))

    run_simulation(run, seeds=1, check_replay=False)
