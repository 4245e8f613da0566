"""Replace the packages in the folder `sys.argv[1]` with those in `sys.argv[2]`, and then start a child process."""

# ruff: noqa: I002

import sys
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Any

import trio

from actors import Actor, Ref, Request, handles, open_system
from actors.node import in_process


@dataclass
class Total(Request[list[int]]):
    numbers: list[int]


@dataclass
class Undeclared:
    pass


class Echo(Actor[list[Any] | Total | Undeclared]):
    def __init__(self, output: Ref[Any] | None = None) -> None:
        self.output = output

    @handles(list)
    async def echo(self, msg: list[Any]) -> Any:
        return msg if self.output is None else await self.output.ask(msg)

    @handles(Total)
    def total(self, msg: Total) -> Any:
        return (sum(msg.numbers),)

    @handles(Undeclared)
    def undeclared(self, msg: Undeclared) -> Any:
        return Fraction(1, 2)


def replace_packages(installed: Path, new: Path) -> None:
    for package in installed.iterdir():
        package.unlink()
        package.symlink_to(new / package.name)


async def main(installed: Path, new: Path) -> None:
    async with open_system(shutdown_within=60) as system:
        local = await system.spawn(Echo)
        await (await system.spawn(in_process(Echo), local)).ask([])  # The parent now has all of its modules.
        replace_packages(installed, new)
        child = await system.spawn(in_process(Echo), local)
        values = [Fraction(1, 3), Total([1]), Path("a"), local]
        assert await child.ask(values) == values
        assert await child.ask(Total([1, 2])) == [3]
        assert await child.ask(Undeclared()) == Fraction(1, 2)
    print(system.report.is_healthy())


if __name__ == "__main__":
    trio.run(main, Path(sys.argv[1]), Path(sys.argv[2]))
