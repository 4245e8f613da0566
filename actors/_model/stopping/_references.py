"""Find the actors that an actor holds refs to, and so may use when it stops. No code of the application runs."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from gc import get_referents
from itertools import islice
from types import FunctionType, MethodType
from typing import Any, Final, NamedTuple, cast

from actors._model.core._internals import cell_of
from actors._model.core._ref import Ref
lazy from actors._model.core._cell import Cell

MAX_SEARCHED: Final = 32
"""The items of a collection that are searched. It may hold millions of rows, and many actors may share it."""

type Handle = Any
"""An object with a method `recipients_` that returns refs, such as a topic. Many actors may share one."""


class Indirect(NamedTuple):
    """An actor or handle in a record. Actors may share a record that has the refs of all, so this is weak evidence."""

    target: Cell | Handle


type References = frozenset[Cell | Handle | Indirect]


def references_of(cell: Cell, of_code: dict[int, References]) -> References:
    """Return the actors and handles in the actor's arguments and attributes, and in the variables of its stop code.

    `of_code` caches those of each function by its ID, because many actors may share it.
    """
    actor, values = cell.original_instance, list[Any](cell.body.args)
    if actor is None:
        code: Any = cell.body.factory
    else:
        values += _attributes_of(actor)
        code = type(actor).stopping if "stopping" in actor.hooks_ else None
    if (shared := of_code.get(id(code))) is None:
        shared = of_code[id(code)] = _search([code])
    if not values:
        return shared
    return _search(values) | shared if shared else _search(values)


def _search(values: list[Any], *, is_in_record: bool = False) -> References:
    found: set[Cell | Handle | Indirect] = set()
    searched: set[int] = set()
    for value in values:  # The list grows during the loop.
        kind = cast("type[object]", type(value))  # Unlike `isinstance`, this evaluates no lazy proxy.
        if issubclass(kind, Ref):
            found.add(cell_of(value).stop_target)
        elif hasattr(kind, "recipients_"):
            found.add(value)
        elif kind in (list, tuple, set, frozenset, dict, frozendict):
            mapped = value.values() if kind in (dict, frozendict) else ()
            items = [*islice(value, MAX_SEARCHED), *islice(mapped, MAX_SEARCHED)]
            values += [each for each in items if issubclass(type(each), Ref)]
        elif kind is MethodType:  # such as `store.tell`
            values.append(value.__self__)
        elif kind is partial:
            values += [value.func, *value.args, *value.keywords.values()]
        elif kind is FunctionType and id(value) not in searched and len(searched) < MAX_SEARCHED:
            searched.add(id(value))
            values += _variables_of(value)
        elif not is_in_record and _is_record(kind):
            found.update(map(Indirect, _search(_attributes_of(value), is_in_record=True)))
    return frozenset(found)


def _is_record(kind: type[object]) -> bool:
    return hasattr(kind, "__dataclass_fields__") or hasattr(kind, "__attrs_attrs__")


def _attributes_of(instance: object) -> list[object]:
    """Return the values of an instance's slots and other attributes."""
    slots: list[object] = get_referents(instance) if getattr(type(instance), "__slots__", ()) else []
    return [*slots, *getattr(instance, "__dict__", {}).values()]


def _variables_of(function: FunctionType) -> Iterable[object]:
    """Return the globals and the variables of enclosing functions that `function` names."""
    values = [function.__globals__[name] for name in function.__code__.co_names if name in function.__globals__]
    for variable in function.__closure__ or ():
        with suppress(ValueError):  # It has not been assigned.
            values.append(variable.cell_contents)
    return values
