"""Notice that a turn assigns to a state whose value comes from a default.

Design: A turn that sets a field to its default leaves the serialized state as it was. Unless that state is stored, a
later default would replace the choice. Python has no hook for an assignment, so this module finds the instructions that
may write in a handler and in the application's functions that it names. `sys.monitoring` reports when one of them runs,
and the frame shows whether its target is a part of the state. That reads the target's properties a second time.

Monitoring is switched on only for a handler that has such instructions, and only while the store lacks the state or one
of its fields. Switching is slow, so it stays on for the next such turn, until an event finds that no turn is watching.

Rejected:

- Storing the state after every turn of such a handler. A refused or late request would create a row for any key.
- Proxies or a `__setattr__` for the state. They change its types or its classes, and slow down the turns that read.
"""

import dis
import sys
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from functools import cache, lru_cache
from itertools import pairwise
from threading import RLock
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any, Final, NamedTuple, final

from actors._model.core._methods._decorator import Method
from actors._model.core._operands import (
    CALL,
    DERIVED,
    ITEM,
    REFLECTED,
    TARGET_DEPTHS,
    Expression,
    operands_in,
    variables_of,
)
from lifecycle._util._callables import layers
from lifecycle._util._tracebacks import LIBRARIES
from transport.wire._defaults import contents_of

_MAX_FUNCTIONS: Final = 100
_SPARE_TOOLS: Final = (3, 4)
"""The IDs of `sys.monitoring` that Python does not reserve for a kind of tool."""
_CONTAINERS: Final = (dict, list, set, deque)
_MUTATORS: Final = frozenset(
    {"add", "clear", "difference_update", "discard", "extend", "intersection_update", "pop", "remove", "update"}
)
"""The methods of containers that write, and may leave the value as it was."""
_LOOKUPS: Final = frozenset({"get", "setdefault"})
_NEW_CONTAINERS: Final = frozenset(
    Expression(f"global {name}", (CALL,)) for name in ("Counter", "defaultdict", "deque", "dict", "list", "set")
)
_DISPLAYS: Final = frozenset({"BUILD_LIST", "BUILD_MAP", "BUILD_SET"})


class _Write(NamedTuple):
    """An instruction that may write to `target`, by assigning to an attribute or an item, or by calling a method."""

    target: Expression
    attribute: str = ""
    is_call: bool = False


type Writers = Mapping[int, tuple[CodeType, dict[int, _Write]]]
"""Code objects, by their IDs because equal ones are monitored separately, each with its writes by offset."""

_current: Final[ContextVar[AssignmentWatch | None]] = ContextVar("assignment_watch", default=None)
_monitored: Final[dict[int, tuple[CodeType, dict[int, _Write]]]] = {}
_watch_counts: Final = Counter[int]()
_lock: Final = RLock()


@final
class AssignmentWatch:
    """Watches the rest of the current turn, which has its own context variables, until `close`."""

    def __init__(self, entity: object, writers: Writers) -> None:
        self._entity = entity
        self._state: object = None
        self._parts: dict[int, object] = {}
        with _lock:
            tool = _monitoring_tool()
            self._writers: Writers = {} if tool < 0 else writers
            for key, (code, writes) in self._writers.items():
                _watch_counts[key] += 1
                if key not in _monitored:
                    _monitored[key] = code, writes
                    sys.monitoring.set_local_events(tool, code, sys.monitoring.events.INSTRUCTION)
        self.has_assigned: bool = tool < 0  # A needless row is better than a lost choice.
        _current.set(self)

    def close(self) -> bool:
        """Stop watching, and return `has_assigned`."""
        writers, self._writers = self._writers, {}
        with _lock:
            for key in writers:
                _watch_counts[key] -= 1
        return self.has_assigned

    def is_to_state(self, write: _Write, variables: Mapping[str, Any]) -> bool:
        value = variables.get(write.target.variable)
        for step, following in pairwise((*write.target.steps, "")):
            if step in (ITEM, REFLECTED) or (step in _LOOKUPS and following == CALL):
                return self._is_part(value)
            if step == CALL:
                return not write.is_call and self._is_accessor(value)
            value = value if step == "__dict__" else getattr(value, step, None)
        if value is self._entity:
            return write.attribute == "state"
        return self._is_part(value) and (not write.is_call or isinstance(value, _CONTAINERS))

    def _is_accessor(self, function: object) -> bool:
        """Return whether a call such as `self.options()` is likely to have returned a part of the state."""
        if not isinstance(function, MethodType):
            return False
        owner = function.__self__
        return "state" in function.__code__.co_names if owner is self._entity else self._is_part(owner)

    def _is_part(self, value: object) -> bool:
        if (state := vars(self._entity).get("state")) is not self._state:
            self._state, self._parts = state, {id(part): part for part in contents_of(state)}
        return value is not None and id(value) in self._parts


@cache
def _monitoring_tool() -> int:
    """Claim an ID of `sys.monitoring`, or return -1 if none is free."""
    for tool in _SPARE_TOOLS:
        with suppress(ValueError):
            sys.monitoring.use_tool_id(tool, "tenure")
            sys.monitoring.register_callback(tool, sys.monitoring.events.INSTRUCTION, _on_instruction)
            return tool
    return -1


def _on_instruction(code: CodeType, offset: int) -> object:
    with _lock:
        if not _watch_counts[key := id(code)]:
            del _watch_counts[key]
            _monitored.pop(key, None)
            sys.monitoring.set_local_events(_monitoring_tool(), code, 0)
            return None
        if (write := _monitored[key][1].get(offset)) is None:
            return sys.monitoring.DISABLE
    watch = _current.get()
    if watch is not None and not watch.has_assigned:
        variables = sys._getframe(1).f_locals  # pyright: ignore[reportPrivateUsage]
        with suppress(Exception):  # A property may fail when it is read again.
            watch.has_assigned = watch.is_to_state(write, variables)
    return None


# -- finding the writes


def find_writers(handler: Callable[..., object], classes: Iterable[type[object]]) -> Writers:
    """Return the application's code that `handler` may run, and that may write. It may call methods of `classes`."""
    namespaces: dict[int, Mapping[str, Any]] = {id(base): vars(base) for cls in classes for base in cls.__mro__}
    own_package = handler.__module__.partition(".")[0]
    functions = [*_functions_in(handler)]
    writers: dict[int, tuple[CodeType, dict[int, _Write]]] = {}
    for function in functions:  # The list grows during the loop.
        package = str(function.__globals__.get("__name__")).partition(".")[0]  # A wrapper copies `__module__`.
        is_installed = "-packages" in function.__code__.co_filename and package != own_package
        if package in LIBRARIES or is_installed:
            continue
        codes = [*_nested(function.__code__)]
        writers |= {id(code): (code, writes) for code in codes if (writes := _writes_in(code))}
        names = [name for code in codes for name in code.co_names]
        named = [*map(function.__globals__.get, names), *_captured_by(function)]
        namespaces |= {id(each): vars(each) for each in named if issubclass(type(each), type | ModuleType)}
        named += [each.get(name) for each in namespaces.values() for name in names]
        for found in (found for each in named for found in _functions_in(each)):
            if found not in functions and len(functions) < _MAX_FUNCTIONS:
                functions.append(found)
    return writers


def _functions_in(value: Any) -> Iterator[FunctionType]:
    """Yield the functions that a call of `value`, or an access to it as an attribute of a class, may run."""
    if type(value) is property:
        yield from (*_functions_in(value.fget), *_functions_in(value.fset))
    elif type(value) is Method:
        yield from _functions_in(value.fn)
    elif type(value) is classmethod or callable(value):
        with suppress(Exception):  # A proxy, such as a web framework's current app, may refuse every attribute.
            yield from (layer for layer in layers(value, guess=True) if type(layer) is FunctionType)


def _captured_by(function: FunctionType) -> Iterator[object]:
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # The variable has no value yet.
            yield cell.cell_contents


def _nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _nested(constant)


@lru_cache(maxsize=4096)
def _writes_in(code: CodeType) -> dict[int, _Write]:
    """Return the writes by offset."""
    writes: dict[int, _Write] = {}
    for instruction, stack in operands_in(code):
        write = _write_of(instruction, stack)
        if write is not None and write.target.variable.isidentifier() and DERIVED not in write.target.steps:
            writes[instruction.offset] = write
    scratch = _scratch_variables(code) if writes else set[str]()
    return {offset: write for offset, write in writes.items() if write.target.variable not in scratch}


def _scratch_variables(code: CodeType) -> set[str]:
    """Return the variables that hold only new containers. Watching a loop that fills one would slow down each read."""
    new = set[str]()
    others = {*code.co_freevars, *code.co_cellvars}  # Another function can assign to them.
    others.update(code.co_varnames[: code.co_argcount + code.co_kwonlyargcount])
    for (before, _), (instruction, stack) in pairwise(operands_in(code)):
        is_container = before.opname in _DISPLAYS or (before.opname == "CALL" and stack[-1] in _NEW_CONTAINERS)
        is_new = is_container and not instruction.is_jump_target  # A jump may bring another value.
        for index, (variable, is_assigned) in enumerate(variables_of(instruction)):
            if is_assigned:
                (new if is_new and index == 0 else others).add(variable)
    return new - others


def _write_of(instruction: dis.Instruction, stack: list[Expression]) -> _Write | None:
    name, argument = instruction.opname, instruction.argval
    if name in TARGET_DEPTHS and name != "DELETE_ATTR":
        return _Write(stack[-TARGET_DEPTHS[name]], argument or "")
    if name == "LOAD_ATTR" and argument in _MUTATORS:
        return _Write(stack[-1], is_call=True)
    if name == "CALL" and argument == 3 and stack[-5].variable == "global setattr":
        return _Write(stack[-3])
    return None
