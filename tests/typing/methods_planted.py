"""The types of methods as messages, and mistakes that both checkers must report."""

from typing import assert_type

from actors import Actor, Call, Child, DeferredReply, Ref, System, Terminated, Topic, handles, method, one_for_one
from actors.entities import Entities, Entity
from actors.testing import open_probe


class Listener:
    @method
    def hear(self, line: str) -> None: ...


class Counter(Listener, Actor[Call["Counter"] | Terminated]):
    @method
    def add(self, amount: int, *, times: int = 1) -> int:
        return amount * times

    @method(raises=OSError, shield=True)
    async def fetch(self, url: str) -> str:
        assert_type(self.add(1), int)
        self.context.send_after(1, Counter.add(1))
        self.context.send_after(1, self.add(1))  # BAD: a direct call
        return url

    @method
    def defer(self) -> DeferredReply[bytes]:
        later = self.context.later(Counter.defer)
        later.set("text")  # BAD: the reply is bytes
        return later

    @method
    async def defer_sometimes(self, is_ready: bool) -> bytes | DeferredReply[bytes]:
        return b"" if is_ready else self.context.later(Counter.defer_sometimes)

    @handles(Terminated)
    def forget(self, msg: Terminated) -> None: ...

    def internal(self) -> None: ...


class FakeCounter(Counter):
    @method
    def add(self, amount: int, *, times: int = 1) -> int:
        return -super().add(amount, times=times)


class Cart(Entity[Call["Cart"], int]):
    @method(stored_name="empty")
    def clear(self) -> bool:
        self.remind("again", Cart.clear(), after=1)
        self.remind("again", Counter.add(1), after=1)  # BAD: the method of another class
        return True


async def use(system: System, entities: Entities, lines: Topic[Call[Listener]]) -> str:
    counter: Ref[Call[Counter]] = await (await system.supervise(one_for_one())).start(Child(FakeCounter))
    assert_type(await counter.ask(Counter.add(5, times=2), timeout=1), int)
    assert_type(await (await system.spawn(Counter)).ask(Counter.fetch("url")), str)
    assert_type(await (await system.pool(Counter, size=2)).ask(Counter.defer()), bytes)
    assert_type(await counter.ask(Counter.defer_sometimes(True)), bytes)
    assert_type(await entities.ref(Cart, "a").ask(Cart.clear(), request_id="1"), bool)
    lines.subscribe(counter)
    lines.publish(Listener.hear("line"))
    lines.publish(Counter.add(1))  # BAD: not every listener has it
    probe = await open_probe(system, Call[Counter])
    probe.reply(await probe.expect(Counter.add), "1")  # BAD: the reply is an int
    probe.reply(await probe.expect(Counter.add(1)), 1)
    probe.reply(await probe.expect(Counter.add(1)), "1")  # BAD: the reply is an int
    await probe.expect(Cart.clear())  # BAD: the method of another class
    counter.tell(Counter.add("5"))  # BAD: the argument's type
    counter.tell(Counter.add())  # BAD: a missing argument
    counter.tell(Counter.defer)  # BAD: no parentheses
    counter.tell(Counter.internal())  # BAD: not a message
    counter.tell(Cart.clear())  # BAD: the method of another class
    counter.add(5)  # BAD: a ref does not have the methods
    entities.ref(Cart, "a").clear()  # BAD: nor does an entity's
    await counter.ask(Counter.add, 5)  # BAD: Trio's convention
    await Counter.add(5)  # BAD: only a message
    return await counter.ask(Counter.add(5))  # BAD: the result's type
