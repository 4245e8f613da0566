"""Ask one actor once."""

from actors import Actor, Call, System, method, run


class Greeter(Actor[Call["Greeter"]]):
    @method
    def greet(self) -> str:
        return "hello"


async def main(system: System) -> None:
    greeter = await system.spawn(Greeter)
    print(await greeter.ask(Greeter.greet()))


if __name__ == "__main__":
    run(main)
