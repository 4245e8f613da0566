"""The function that `tenure run` runs: found by its name, and looked at before anything starts."""

from __future__ import annotations

import inspect
import os
import sys
import traceback
from difflib import get_close_matches
from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple

from actors.cli._help import UsageError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from types import ModuleType

SHAPE = "a topology is an `async def` that takes a `System` or a `ServiceContext`"


class TopologyRefused(UsageError):
    """There is no such function, or it cannot be run."""

    def __init__(self, target: str, problem: str) -> None:
        super().__init__(f"{target}: {problem}")
        self.target = target
        self.problem = problem


class Topology(NamedTuple):
    """A function that can be run."""

    name: str
    """That of its module, without the packages."""
    function: Callable[[Any], Awaitable[object]]
    takes_context: bool
    """Whether it takes a `ServiceContext`; else it takes a `System`."""


def find_topology(target: str) -> Topology:
    """The function that `MODULE:FUNCTION` names, from the current directory or what is installed.

    Raises `TopologyRefused`, also for what the module raises when it is imported.
    """
    place, _, name = target.partition(":")
    if not place or not name:
        raise TopologyRefused(target, "write MODULE:FUNCTION, as in shop.main:open_shop")
    if place.endswith(".py"):
        module = place.removesuffix(".py").strip("./").replace("/", ".")
        raise TopologyRefused(target, f"write the module, not its file: {module}:{name}")
    function = getattr(_import(target, place), name, None)
    if function is None:
        raise TopologyRefused(target, _missing(sys.modules[place], name))
    if not inspect.iscoroutinefunction(function):
        raise TopologyRefused(target, f"{name} is no async function; {SHAPE}")
    return Topology(place.rpartition(".")[2], function, _takes_context(target, function))


def _import(target: str, place: str) -> ModuleType:
    here = os.getcwd()
    if here not in sys.path:
        sys.path.insert(0, here)  # as for `python -m`
    try:
        return import_module(place)
    except ModuleNotFoundError as error:
        if error.name is None or not f"{place}.".startswith(f"{error.name}."):
            raise TopologyRefused(target, _broken(place, error)) from error
        raise TopologyRefused(target, f"there is no module {error.name} in {here}, and none is installed") from error
    except Exception as error:
        raise TopologyRefused(target, _broken(place, error)) from error


def _broken(place: str, error: Exception) -> str:
    """Where the import of a module has failed, and why."""
    if isinstance(error, SyntaxError):
        file, line, why = error.filename, error.lineno, error.msg
    else:
        last = traceback.extract_tb(error.__traceback__)[-1]
        file, line, why = last.filename, last.lineno, str(error)
    return f"importing {place} has failed at {file}:{line}: {type(error).__name__}: {why}"


def _missing(module: ModuleType, name: str) -> str:
    there = [each for each, value in vars(module).items() if inspect.iscoroutinefunction(value)]
    near = get_close_matches(name, there, 1) or there[:3]
    return f"{module.__name__} has no {name}; " + (f"it has {', '.join(near)}" if near else SHAPE)


def _takes_context(target: str, function: Callable[..., object]) -> bool:
    signature = inspect.signature(function).replace(return_annotation=inspect.Signature.empty)
    try:
        signature.bind(None)
    except TypeError:
        raise TopologyRefused(target, f"it takes {signature}; {SHAPE}, and nothing else") from None
    # The names in annotations may be there for type checkers only, so they are read as they are written.
    annotation = next(iter(signature.parameters.values())).annotation
    if annotation is inspect.Parameter.empty:
        return False
    kind = str(getattr(annotation, "__name__", annotation)).strip("'\"").rpartition(".")[2]
    if kind not in ("System", "ServiceContext"):
        raise TopologyRefused(target, f"it takes {signature}; {SHAPE}")
    return kind == "ServiceContext"
