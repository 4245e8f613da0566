"""Draining an outbox costs about the same for each message at any length, and does not hold up other recipients."""

import pytest
import trio

from actors import Call, handles, method, open_system
from actors.app import App, JobEnded
from actors.entities import Entity, open_entities
from actors.entities._runtime import _dispatcher
from actors.testing import eventually
from tests._postgres import index_entries_read
from tests._scale import scaled

TURN = 2000
"""The messages that one turn sends."""

RECIPIENTS = scaled([20, 500], [20, 500], soak=[1, 5, 20, 100, 500, 5000])


class Shard(Entity[Call["Shard"], int]):
    gate: trio.Event
    delivered: list

    @method
    async def add(self, number: int, seconds: float = 0) -> None:
        await Shard.gate.wait()
        if seconds:
            await trio.sleep(seconds)
        Shard.delivered.append((self.key, number))

    @method
    def add_later(self, seconds: float) -> None:
        self.remind("add", Shard.add(-1), after=seconds)

    @method
    def add_later_while_busy(self) -> None:
        self.remind("add", Shard.add(-1), after=0.1)
        self.tell(Shard, self.key, Shard.add(0, 0.15))

    @method
    def add_every(self, seconds: float) -> None:
        self.remind("add", Shard.add(-1), every=seconds)


class Sender(Entity[Call["Sender"], int]):
    @method
    def spread(self, count: int, recipients: int, seconds: float = 0) -> None:
        for number in range(self.state, self.state + count):
            self.tell(Shard, f"{number % recipients}", Shard.add(number, seconds))
        self.state += count

    @method
    def notify(self, key: str) -> None:
        self.tell(Shard, key, Shard.add(-1))


@pytest.fixture(autouse=True)
def _closed_gate():
    Shard.gate, Shard.delivered = trio.Event(), []


async def drain(url, turns, recipients):
    """Store a backlog, deliver it, and check each recipient's order."""
    Shard.gate, Shard.delivered = trio.Event(), []
    async with open_system() as system, open_entities(system, Shard, Sender, store=url) as entities:
        for _ in range(turns):
            await entities.ref(Sender, f"{turns}").ask(Sender.spread(TURN, recipients))
        Shard.gate.set()
        await eventually(lambda: len(Shard.delivered) == turns * TURN, within=300, poll=0.05)
    in_order = sorted((f"{number % recipients}", number) for number in range(turns * TURN))
    assert sorted(Shard.delivered, key=lambda each: each[0]) == in_order


@pytest.fixture
def _no_poll(monkeypatch):
    """The poll passes the backlog once a second, so its share of the cost would depend on the machine's speed."""
    monkeypatch.setattr(_dispatcher, "POLL_INTERVAL", 3600)


@pytest.mark.system
@pytest.mark.usefixtures("_no_poll")
@pytest.mark.parametrize("recipients", RECIPIENTS)
def test_steps_for_each_message_on_sqlite(tmp_path, sqlite_steps, recipients):
    def steps_per_message(turns):
        before = sqlite_steps()
        trio.run(drain, f"sqlite:{tmp_path}/{turns}.db?timeout=60", turns, recipients)
        return (sqlite_steps() - before) / (turns * TURN)

    short, long = steps_per_message(1), steps_per_message(10)
    print(f"for each message: {short:.1f} and {long:.1f}")
    assert 0 < long <= 2 * short


@pytest.mark.system
@pytest.mark.usefixtures("_no_poll")
@pytest.mark.parametrize("recipients", RECIPIENTS)
def test_index_entries_for_each_message_on_postgres(postgres_url, recipients):
    def entries_per_message(turns):
        before = index_entries_read(postgres_url, "tenure_entity_messages")
        trio.run(drain, postgres_url, turns, recipients)
        return (index_entries_read(postgres_url, "tenure_entity_messages") - before) / (turns * TURN)

    short, long = entries_per_message(1), entries_per_message(10)
    print(f"for each message: {short:.1f} and {long:.1f}")
    assert 0 < long <= 2 * short


async def test_a_backlog_delays_no_new_message_and_no_reminder(autojump_clock):
    def arrivals():
        return {key for key, number in Shard.delivered if number == -1}

    Shard.gate.set()
    others = [f"other {number}" for number in range(20)]
    async with open_system() as system, open_entities(system, Shard, Sender, store="embedded:") as entities:
        await entities.ref(Shard, "reminded").ask(Shard.add_later(5))
        await entities.ref(Sender, "backlog").ask(Sender.spread(TURN, 40, seconds=1))
        await trio.sleep(3.1)
        for key in others:
            await entities.ref(Sender, "news").ask(Sender.notify(key))
        await trio.sleep(0.1)
        assert arrivals() == set(others)
        await trio.sleep(1.9)
        assert "reminded" in arrivals()
        assert len(Shard.delivered) < TURN / 2


@pytest.mark.parametrize("messages", [300, TURN])
async def test_a_burst_for_slow_recipients_makes_no_other_reminder_skip_a_tick(autojump_clock, messages):
    Shard.gate.set()
    clocks = [f"clock {number}" for number in range(10)]
    async with open_system() as system, open_entities(system, Shard, Sender, store="embedded:") as entities:
        for key in clocks:
            await entities.ref(Shard, key).ask(Shard.add_every(0.25))
        await entities.ref(Sender, "burst").ask(Sender.spread(messages, 100, seconds=10))
        await trio.sleep(5.1)
        assert [Shard.delivered.count((key, -1)) for key in clocks] == [20] * len(clocks)
        system.kill()


async def test_a_burst_does_not_delay_a_reminder_that_became_due_while_its_entity_was_busy(autojump_clock):
    Shard.gate.set()
    async with open_system() as system, open_entities(system, Shard, Sender, store="embedded:") as entities:
        await entities.ref(Sender, "burst").ask(Sender.spread(600, 300, seconds=5))
        await trio.sleep(0.2)
        for key in (f"other {number}" for number in range(8)):
            await entities.ref(Shard, key).ask(Shard.add_later_while_busy())
            await trio.sleep(0.2)
            assert (key, -1) in Shard.delivered
        system.kill()


async def test_a_burst_for_slow_recipients_does_not_delay_a_workflow(autojump_clock):
    app = App("shop", "embedded:")

    @app.job
    async def step() -> None:
        pass

    @app.entity
    class Order(Entity[Call["Order"] | JobEnded, int]):
        @method
        async def synchronize(self) -> None:
            await trio.sleep(10)

        @method
        def synchronize_all(self) -> None:
            for number in range(300):
                self.tell(Order, f"old {number % 100}", Order.synchronize())

        @method
        def begin(self) -> None:
            self.enqueue(step)

        @handles(JobEnded)
        def ended(self, message: JobEnded) -> None:
            self.state += 1
            if self.state < 5:
                self.enqueue(step)
            else:
                finished.append(self.key)

    finished, orders = [], [f"new {number}" for number in range(6)]
    async with app.open():
        await app.ref(Order, "all").ask(Order.synchronize_all())
        await trio.sleep(0.7)
        for key in orders:
            await app.ref(Order, key).ask(Order.begin())
        await trio.sleep(1)
        assert sorted(finished) == orders
