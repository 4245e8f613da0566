"""The actors of this process that others may know, and what they are called there."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, final

import attrs

from actors._core._body import original
from actors._errors import WrongSpecimen
from actors.node._errors import NameExported, NotExported

from ._wire_names import type_name

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._core._cell import Cell
    from actors._core._ref import Ref

MAX_PATH_LENGTH: Final = 500
"""Characters of a path that stand in an address, for people; the number behind them tells actors apart."""


@attrs.define(eq=False)
class ExportEntry:
    """An actor that others may know."""

    cell: Cell
    address: str
    """Its path and a number: another actor at the same path has another one."""

    takes: frozenset[type[object]] | None = None
    """The message classes that it takes from other processes; None for all of them, empty for an actor that others know
    only as a sender."""


@final
class ExportTable:
    """Addresses of actors. An actor gets one when it is exported, or when it first sends something to another process;
    that is known as long as it lives. `ended` is called with each address once its actor has ended."""

    def __init__(self, node: str, ended: Callable[[str, Cell], object]) -> None:
        self._node = node
        self._ended = ended
        self._serial = 0
        self._names: dict[str, ExportEntry] = {}
        self._entries: dict[str, ExportEntry] = {}
        self._addresses: dict[Cell, str] = {}

    def __len__(self) -> int:
        return len(self._entries)

    def names(self) -> dict[str, str]:
        """The path of each exported actor, by its name."""
        return {name: entry.cell.path for name, entry in self._names.items()}

    def export(self, ref: Ref[Any], name: str, takes: Iterable[type[object]] | None) -> None:
        """Let others find the actor. Raises `NameExported`. One that has ended is forgotten at once."""
        cell = ref.box_.cell
        earlier = self._names.get(name)
        if earlier is not None and earlier.cell is not cell:
            raise NameExported(name, earlier.cell.path)
        if cell.exit is None:
            self._names[name] = self.open(cell, None if takes is None else frozenset(takes))

    def open(self, cell: Cell, takes: frozenset[type[object]] | None = None) -> ExportEntry:
        """Let whoever knows the address of this actor send to it."""
        entry = self._entries[self.address_of(cell)]
        entry.takes = takes
        return entry

    def admit(self, cell: Cell) -> ExportEntry:
        """The same, but for an actor that is exported already: what it takes stays as it was said."""
        entry = self._entries[self.address_of(cell)]
        return self.open(cell) if entry.takes is not None and not entry.takes else entry

    def found(self, name: str) -> ExportEntry:
        """The actor that is exported by this name. Raises `NotExported`."""
        try:
            return self._names[name]
        except KeyError:
            raise NotExported(self._node, name[:200]) from None

    def entry(self, address: str) -> ExportEntry | None:
        """The actor with this address; None if it has ended, or never was."""
        return self._entries.get(address)

    def known(self, cell: Cell) -> str | None:
        """What others call this actor, if any has heard of it."""
        return self._addresses.get(cell)

    def address_of(self, cell: Cell) -> str:
        """What others call this actor, which lives."""
        address = self._addresses.get(cell)
        if address is None:
            self._serial += 1
            address = self._addresses[cell] = f"{cell.path[-MAX_PATH_LENGTH:]}#{self._serial}"
            self._entries[address] = ExportEntry(cell, address, frozenset())
            cell.extras.exit_callbacks.append(self.forget)
        return address

    def forget(self, cell: Cell) -> None:
        """Remove a stopped actor and notify the nodes that know it. Idempotent."""
        address = self._addresses.pop(cell, None)
        if address is None:
            return
        del self._entries[address]
        for name in [name for name, entry in self._names.items() if entry.cell is cell]:
            del self._names[name]
        self._ended(address, cell)


def type_names_of(cell: Cell) -> tuple[str, ...]:
    """The names of the body that an actor is made from, and of those that it derives from."""
    factory: Any = original(cell.body.factory)
    made = factory if isinstance(factory, type) or not hasattr(factory, "handlers_") else type(factory)
    names = tuple(type_name(each) for each in getattr(made, "__mro__", (made,)))
    return names if names[0] else (type(factory).__qualname__,)


def check_actor_type(cell: Cell, specimen: str) -> None:
    """Raise `WrongSpecimen` unless the actor is made from the body with this name, or one that derives from it."""
    names = type_names_of(cell)
    if specimen and specimen not in names:
        raise WrongSpecimen(cell.path, specimen, names[0])
