"""Turn snapshots into JSON values: all text printable and bounded, and application data redacted if required.

Every response passes through `Presenter.present`. For an unauthorized client, it replaces each string that its source
did not mark with `public`, so a new field is hidden by default.
"""

import re
from functools import lru_cache
from typing import Any, Final, cast, final
from weakref import WeakKeyDictionary

import attrs
import msgspec

from actors._model.core._cell import Cell
from actors._model.core._ended import EndedCell
from actors._model.core._inspection import awaits_replacement, body_name
from actors._model.core._internals import core_of
from lifecycle._util._text import printable
lazy from actors._model.core._system import System

from ._text import MAX_TEXT, REDACTED, PublicText, WholeText, public_path
from ._tree_index import FlatTree, YieldTimer, filter_text

_SERIAL: Final = re.compile(r"#[0-9]+$")
"""The activation number that ends the name of an entity's actor."""


@final
class Presenter:
    """Builds a client's view of a system. With `redacted`, the view omits application data."""

    def __init__(self, system: System, *, redacted: bool = False) -> None:
        self.redacted: bool = redacted
        self._system = system
        self._trees: WeakKeyDictionary[FlatTree, FlatTree] = WeakKeyDictionary()

    def present(self, value: Any, limit: int = MAX_TEXT) -> Any:
        """Convert a value to JSON types, with up to `limit` characters of each text.

        Dictionary keys are field or class names, and are never redacted.
        """
        kind: object = type(cast("object", value))
        if value is None or kind is int or kind is float or kind is bool:
            return value
        if kind is PublicText or (kind is WholeText and not self.redacted):
            return str(value)
        if isinstance(value, msgspec.Struct):
            return {name: self.present(getattr(value, name), limit) for name in value.__struct_fields__}
        if isinstance(value, dict):
            return {printable(key): self.present(item, limit) for key, item in cast("dict[str, Any]", value).items()}
        if isinstance(value, list | tuple):
            return [self.present(item, limit) for item in cast("list[Any]", value)]
        if isinstance(value, Cell):
            return str(self.path_of(value))
        return REDACTED if self.redacted else printable(str(value), limit)

    def path_of(self, cell: Cell) -> str:
        """Return an actor's path for `present`. Redacted, an entity's actor is named like `Cart:[redacted]#12`."""
        if self.redacted and type(cell) not in (Cell, EndedCell):
            return REDACTED  # A remote actor may be an entity.
        entity = _entity_of(cell) if self.redacted else None
        if entity is None:
            return public_path(cell.path)
        serial = _SERIAL.search(entity.name)
        path = entity.namespace.path_of(f"{body_name(entity)}:{REDACTED}{serial[0] if serial else ''}")
        return public_path(path if entity is cell else f"{path}/{REDACTED}")

    async def tree(self, tree: FlatTree) -> FlatTree:
        """Return the tree with the paths of `path_of`. Yields once per time slice.

        Filters and lookups must use this tree, or their results would confirm a guessed entity key.
        """
        if not self.redacted:
            return tree
        if tree not in self._trees:
            paths, texts, timer, end = list(tree.paths), list(tree.texts), YieldTimer(), 0
            for position, cell in enumerate(tree.cells):
                if timer.expired:
                    await timer.yield_now()
                if position < end or _is_entity(cell):
                    end = max(end, tree.ends[position])
                    paths[position] = str(self.path_of(cell))
                    texts[position] = filter_text(cell, paths[position])
            self._trees[tree] = attrs.evolve(tree, paths=paths, texts=texts)
        return self._trees[tree]

    def find(self, path: str, tree: FlatTree) -> Cell | None:
        """Return the actor that the client knows as `path`, or None. `tree` is a result of `self.tree`."""
        if (cell := self.find_live(path)) is not None:  # The tree may not have the newest actors yet.
            return cell
        position = tree.find(path)
        cell = None if position is None else tree.cells[position]
        return cell if cell is not None and (cell.exit is None or awaits_replacement(cell)) else None

    def find_live(self, path: str) -> Cell | None:
        """Like `find`, but search the system itself. A redacted client cannot find an entity by its real path."""
        cell = core_of(self._system).root.find(path)
        if self.redacted and cell is None:
            return self._find_entity(path)
        return None if cell is None or (self.redacted and _entity_of(cell) is not None) else cell

    def _find_entity(self, path: str) -> Cell | None:
        """Return the entity's actor whose redacted path this is, or None."""
        start, _, serial = path.partition(f":{REDACTED}")
        # Any other ending would be compared with the keys, and the time of the answer could confirm a guess.
        parent = core_of(self._system).root.find(start.rpartition("/")[0]) if _SERIAL.fullmatch(serial) else None
        if parent is None or parent.children is None:
            return None
        # `path_of` is too slow to call for thousands of entities.
        candidates = (cell for name, cell in parent.children.names.items() if name.endswith(serial))
        return next((cell for cell in candidates if self.path_of(cell) == path), None)


def _entity_of(cell: Cell) -> Cell | None:
    """Return the outermost entity actor among `cell` and its ancestors, or None."""
    entities = [each for each in cell.lineage() if _is_entity(each)]
    return entities[-1] if entities else None


def _is_entity(cell: Cell) -> bool:
    factory: object = cell.body.factory
    return isinstance(factory, type) and _is_entity_class(factory)


@lru_cache(maxsize=256)
def _is_entity_class(made: type[object]) -> bool:
    # By name, so that the dashboard does not import the entities.
    return any(cls.__name__ == "EntityActor" and cls.__module__.startswith("actors.entities.") for cls in made.__mro__)
