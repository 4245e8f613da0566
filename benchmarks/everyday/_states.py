"""Durable states in files and entities, against JSON. The size of these uses is the bytes of JSON that they store."""

import asyncio
import json
import os
import sqlite3
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from actors import Call, System, method
from actors.entities import Entity, open_entities
from actors.metadata_io import open_state_file
from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._sqlite import new_database
from benchmarks.everyday._use import Side, Use, expect, in_system, new_folder, on_asyncio, on_trio

ITEM_BYTES: Final = 55
ENTITY_BYTES: Final = 500_000
"""An entity's state has a limit, so a larger size adds entities."""
TURNS: Final = 10


@dataclass
class _Item:
    sku: int
    label: str
    price: float


@dataclass
class _Stock:
    revision: int = 0
    items: list[_Item] = field(default_factory=list)


def _stock_of(size: int) -> _Stock:
    return _Stock(items=[_Item(sku, f"part {sku:06}", sku * 0.25) for sku in range(size // ITEM_BYTES + 1)])


async def _save(saves: int, watch: Stopwatch, size: int) -> None:
    with new_folder() as folder:
        async with open_state_file(folder / "stock", _Stock) as file:
            file.value = stock = _stock_of(size)
            with watch:
                for _ in range(saves):
                    stock.revision += 1
                    await file.save()
        async with open_state_file(folder / "stock", _Stock) as file:
            expect(file.value, stock)


async def _plain_save(saves: int, watch: Stopwatch, size: int) -> None:
    stock = _stock_of(size)
    with new_folder() as folder:
        with watch:
            for _ in range(saves):
                stock.revision += 1
                await asyncio.to_thread(_replace_file, folder / "stock", json.dumps(stock, default=vars).encode())
        expect(json.loads((folder / "stock").read_bytes()), asdict(stock))


def _replace_file(target: Path, data: bytes) -> None:
    """Replace a file so that a power loss leaves its old or its new content."""
    draft = f"{target}.new"
    with open(draft, "wb", buffering=0) as file:
        file.write(data)
        os.fsync(file)
    os.rename(draft, target)
    parent = os.open(target.parent, os.O_DIRECTORY)
    try:
        os.fsync(parent)
    finally:
        os.close(parent)


class _Warehouse(Entity[Call["_Warehouse"], _Stock]):
    @method
    def load(self, size: int) -> None:
        self.state = _stock_of(size)

    @method
    def revise(self, step: int) -> int:
        self.state.revision += step
        return self.state.revision


def _keys(size: int) -> list[str]:
    return [f"warehouse-{number}" for number in range(max(1, size // ENTITY_BYTES))]


async def _turns(step: int, system: System, watch: Stopwatch, size: int) -> None:
    """A `step` of 0 only reads."""
    with new_folder() as folder:
        async with open_entities(system, _Warehouse, store=f"sqlite:{folder}/entities.db") as entities:
            warehouses = [entities.ref(_Warehouse, key) for key in _keys(size)]
            for each in warehouses:
                await each.ask(_Warehouse.load(min(size, ENTITY_BYTES)))
            with watch:
                for each in warehouses:
                    for turn in range(1, TURNS + 1):
                        expect(await each.ask(_Warehouse.revise(step)), turn * step)


async def _plain_turns(step: int, watch: Stopwatch, size: int) -> None:
    text = json.dumps(_stock_of(min(size, ENTITY_BYTES)), default=vars)
    with new_database("CREATE TABLE stocks (key TEXT PRIMARY KEY, stock TEXT)") as database:
        with database:
            database.executemany("INSERT INTO stocks VALUES (?, ?)", [(key, text) for key in _keys(size)])
        with watch:
            for key in _keys(size):
                for turn in range(1, TURNS + 1):
                    expect(await asyncio.to_thread(_plain_turn, database, key, step), turn * step)


def _plain_turn(database: sqlite3.Connection, key: str, step: int) -> int:
    """Load the state for each request, because another process may have changed it."""
    (text,) = database.execute("SELECT stock FROM stocks WHERE key = ?", (key,)).fetchone()
    stock = json.loads(text)
    if step:
        stock["revision"] += step
        with database:
            database.execute("UPDATE stocks SET stock = ? WHERE key = ?", (json.dumps(stock), key))
    return stock["revision"]


def _file_sides(saves: int) -> tuple[Side, Side]:
    return on_trio(partial(_save, saves)), on_asyncio(partial(_plain_save, saves))


def _entity_sides(step: int) -> tuple[Side, Side]:
    return in_system(partial(_turns, step)), on_asyncio(partial(_plain_turns, step))


USES: Final = (
    Use("small_state_file", "save a state file of 1 kB / JSON, fsync and rename", 1000, *_file_sides(saves=50)),
    Use("large_state_file", "save a state file of 1 MB / the same", 1_000_000, *_file_sides(saves=4)),
    Use("entity_write", "change an entity of 500 kB / JSON in `sqlite3`", ENTITY_BYTES, *_entity_sides(step=1)),
    Use("entity_read", "read an entity of 500 kB / the same", ENTITY_BYTES, *_entity_sides(step=0), target=0.4),
)
