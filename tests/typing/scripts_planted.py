"""The types of `actors.run` and of a pool's batches, and mistakes that both checkers must report."""

from pathlib import Path
from typing import assert_type

import actors
from actors import Actor, Call, System, method
from actors.node import in_process


class Compressor(Actor[Call["Compressor"]]):
    @method
    def compress(self, path: Path) -> int:
        return len(path.name)


class Other(Actor[Call["Other"]]):
    @method
    def count(self, path: Path) -> int:
        return len(path.name)


async def main(system: System, paths: list[Path]) -> list[int]:
    async def save(path: Path) -> None:
        print(await pool.ask(Compressor.compress(path)))

    pool = await system.pool(in_process(Compressor), size=4)
    assert_type(await pool.map(Compressor.compress, paths), list[int])
    assert_type(await pool.map(lambda name: Compressor.compress(Path(name)), ["a"]), list[int])
    await pool.map(lambda name: Compressor.compress(name), ["a"])  # BAD
    await pool.map(lambda path: Other.count(path), paths)  # BAD: not a message of the members
    # mypy does not compare a `type[...]` with a `Callable`, so only pyright finds the same mistakes without a lambda.
    await pool.map(Compressor.compress, ["a"])  # pyright: ignore[reportArgumentType]
    await pool.map(Other.count, paths)  # pyright: ignore[reportArgumentType]
    await pool.for_each(save, paths)
    await pool.for_each(save, [1])  # BAD
    await pool.for_each(print, paths)  # BAD: not async
    return await pool.map(Compressor.compress, paths)


async def takes_no_system() -> None: ...


def script(is_service: bool) -> None:
    assert_type(actors.run(main, [Path()]), list[int])
    assert_type(actors.run(main, [Path()], service=True, shutdown_within=5), None)
    assert_type(actors.run(main, [Path()], service=is_service), list[int] | None)
    actors.run(main)  # BAD
    actors.run(main, "path")  # BAD
    actors.run(takes_no_system)  # BAD
