"""Take a logged exception apart in a child process, and rebuild it in the parent with its class and its data.

Design: The parts are the exception's arguments, attributes and slots. The parent puts them into a new instance without
calling its constructor, which may have other parameters. Only a compiled class, such as Pydantic's `ValidationError`,
has data that none of those show. Its own `__reduce__` is used instead.

Rejected: Calling every `__reduce__`. That of an application can read a stream, and those of many libraries drop data.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from types import MemberDescriptorType, MethodDescriptorType
from typing import Any, Final, NamedTuple

from lifecycle._util._exception_tree import leaves, members
from lifecycle._util._text import MAX_DESCRIPTION, describe_error, printable_lines
from lifecycle._util._tracebacks import with_traceback_text

from ._main_script import MAIN, MAIN_ALIAS

MAX_MEMBERS: Final = 100


class LoggedError(NamedTuple):
    """An exception as plain data, for a parent that cannot load its class. `members` has the leaves of a group."""

    module: str
    name: str
    text: str
    members: tuple[LoggedError, ...] = ()
    traceback: str = ""

    @staticmethod
    def of(error: BaseException) -> LoggedError:
        """Return the class and text of an exception."""
        cls = type(error)
        text = describe_error(error, MAX_DESCRIPTION).removeprefix(cls.__qualname__).removeprefix(":").lstrip()
        return LoggedError(str(cls.__module__).replace(MAIN_ALIAS, MAIN), cls.__qualname__, text)

    def copy(self) -> BaseException:
        """Return an exception with the same class name and text."""
        cls = class_like(self.module, self.name, ExceptionGroup if self.members else Exception)
        inner = [each.copy() for each in self.members]
        error: BaseException = cls(self.text, inner) if inner else cls(self.text)
        vars(error)["text_"] = self.text
        return error


def describe_logged(error: BaseException) -> LoggedError:
    """Describe an exception with its members and traceback."""
    inner = tuple(map(LoggedError.of, leaves(error)[:MAX_MEMBERS])) if members(error) else ()
    return LoggedError.of(error)._replace(members=inner, traceback=printable_lines(with_traceback_text(error)[1]))


@lru_cache(maxsize=1000)
def class_like(module: str, name: str, base: type[Exception]) -> Any:
    """Return a class with these names, whose instances show their attribute `text_`."""
    attributes = {"__module__": module, "__qualname__": name, "__str__": _show_text, "is_copy_": True}
    return type(name.rpartition(".")[2], (base,), attributes)


def _show_text(error: BaseException) -> str:
    return str(vars(error)["text_"])


def reduce_error(error: BaseException, copy: Callable[[Any], Any]) -> tuple[Any, ...]:
    """Return a value for `reducer_override`, whose parts have gone through `copy`. The exception stays unchanged."""
    kind = type(error)
    hook: Any = kind.__reduce__
    if isinstance(hook, MethodDescriptorType) and hook.__objclass__.__module__ != "builtins":
        with suppress(TypeError):  # Cython generates a hook that refuses.
            return _reduce_compiled(error, copy)
    # The arguments of an `OSError` lack its file names, which this hook adds.
    args = _builtin_base(kind).__reduce__(error)[1]
    return _rebuild, (kind, copy(args), copy(_attributes_of(error)), copy(_slots_of(error)))


def _reduce_compiled(error: BaseException, copy: Callable[[Any], Any]) -> tuple[Any, ...]:
    reduced: Any = error.__reduce__()
    function, args, *rest = reduced
    state: Any = rest[0] if rest else vars(error)  # Pydantic's hook omits the attributes, and so the notes.
    if type(error).__module__.startswith("psycopg2"):  # Its hook omits `pgcode` once the attributes have been read.
        state = state | _slots_of(error)
    return function, copy(args), copy(state)


def _attributes_of(error: BaseException) -> dict[str, object]:
    """Return the attributes. Psycopg 3 keeps its diagnostics in a result of libpq, which its hook turns into data."""
    kind, attributes = type(error), vars(error)
    if attributes and getattr(kind.__reduce__, "__module__", None) == "psycopg.errors":
        duplicate = _rebuild(kind, error.args, attributes, {})  # The hook changes its exception.
        duplicate.__reduce__()
        return vars(duplicate)
    return attributes


def _slots_of(error: BaseException) -> dict[str, object]:
    """Return the values of `__slots__`, and of built-in fields such as `errno`."""
    values: dict[str, object] = {}
    kind: type = type(error)
    for name, slot in _slot_descriptors(kind).items():
        with suppress(AttributeError):  # It has not been set.
            value = slot.__get__(error)
            is_unset_builtin = value is None and slot.__objclass__.__module__ == "builtins"
            if not is_unset_builtin:  # An `OSError` would show a `filename` of None.
                values[name] = value
    return values


@lru_cache(maxsize=1024)
def _slot_descriptors(kind: type) -> dict[str, MemberDescriptorType]:
    # The members of a group are among its arguments, and the `obj` of an `AttributeError` can be anything.
    skipped = (BaseException, BaseExceptionGroup, AttributeError)
    return {
        name: member
        for base in reversed(kind.__mro__)
        for name, member in vars(base).items()
        if isinstance(member, MemberDescriptorType) and base not in skipped and name != "__weakref__"
    }


def _rebuild(
    kind: type, args: tuple[object, ...], attributes: dict[str, object], slots: dict[str, object]
) -> BaseException:
    base = _builtin_base(kind)
    has_own_arguments = OSError in base.__mro__ and "errno" not in slots
    given = () if has_own_arguments else args  # `OSError` would take the first of several for an errno.
    error: BaseException = base.__new__(kind, *given)
    base.__init__(error, *given)
    if has_own_arguments:
        BaseException.__setattr__(error, "args", args)
    vars(error).update(attributes)
    descriptors = _slot_descriptors(kind)
    for name, value in slots.items():
        with suppress(AttributeError, KeyError):  # It is read-only, or a deploy has removed it.
            descriptors[name].__set__(error, value)
    return error


def _builtin_base(kind: type) -> Any:
    return next(each for each in kind.__mro__ if each.__module__ == "builtins" and issubclass(each, BaseException))


def with_text(error: BaseException, text: str) -> BaseException:
    """Make a copy show the text of its original. Its own `__str__` may need a value that has arrived only as text.

    Its class becomes a subclass with the same name. Raises `TypeError` if the class does not allow that, or would
    notice it: the application may keep a registry of subclasses.
    """
    kind: type = type(error)
    object.__setattr__(error, "__class__", _subclass_with_text(kind))
    vars(error)["text_"] = text
    return error


@lru_cache(maxsize=1024)
def _subclass_with_text(kind: type) -> type:
    def reduce(error: BaseException) -> tuple[Any, ...]:  # A handler may pickle it, but cannot import this class.
        return str, (_show_text(error),)

    def duplicate(error: BaseException, _memo: object = None) -> BaseException:  # `copy` would use `reduce`.
        return _rebuild(type(error), error.args, vars(error), _slots_of(error))

    if type(kind) is not type or any("__init_subclass__" in vars(base) for base in kind.__mro__[:-1]):
        raise TypeError(f"Subclassing {kind.__qualname__} would run code of the application")
    names = {"__module__": kind.__module__, "__qualname__": kind.__qualname__}
    methods = {"__str__": _show_text, "__reduce__": reduce, "__copy__": duplicate, "__deepcopy__": duplicate}
    return type(kind.__name__, (kind,), {**names, **methods, "__slots__": ()})
