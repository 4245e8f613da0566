"""Await one asyncio task."""

import asyncio


async def greet() -> str:
    return "hello"


async def main() -> None:
    task = asyncio.create_task(greet())
    print(await task)


if __name__ == "__main__":
    asyncio.run(main())
