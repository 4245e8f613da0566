"""The option `unread_failures` of a test: which errors it allows, and the line that would allow more."""

import sys
from collections.abc import Iterable, Iterator
from typing import Final, cast, final

from ._exception_tree import members, related_errors, relayed_failure

type ErrorClasses = tuple[type[BaseException], ...]

type UnreadFailures = bool | type[BaseException] | ErrorClasses

MARKER: Final = "@pytest.mark.actor_system({})"


@final
class AllowedFailures:
    """A checked value of `unread_failures`. `usage` is the code that takes it, with `{}` in place of the argument."""

    def __init__(self, option: object, usage: str) -> None:
        self.allows_all: bool = option is True
        self._usage = usage
        is_flag = option is None or isinstance(option, bool)
        given = () if is_flag else cast("tuple[object, ...]", option) if isinstance(option, tuple) else (option,)
        if not all(isinstance(each, type) and issubclass(each, BaseException) for each in given):
            raise TypeError(
                "unread_failures must be an exception class or a tuple of them, such as (KeyError, OSError), or a "
                f"bool (got {option!r})"
            )
        self._classes = cast("ErrorClasses", given)

    def including(self, outer: AllowedFailures) -> AllowedFailures:
        """Return a copy that also allows what `outer` does."""
        return AllowedFailures(self.allows_all or outer.allows_all or (*self._classes, *outer._classes), self._usage)

    @property
    def allows_assertions(self) -> bool:
        """Whether a failed `assert` is allowed. A base class such as `Exception` does not allow it."""
        return self.allows_all or any(issubclass(each, AssertionError) for each in self._classes)

    def refused_in(self, error: BaseException) -> Iterator[BaseException]:
        """Yield the errors in `error` that are not allowed, without groups and errors that only pass on a crash.

        An error such as `ActorCrashed` can be allowed by its own class, or by that of its cause.
        """
        todo, seen = [] if self.allows_all else [error], set[int]()
        while todo:
            if id(each := todo.pop()) in seen:
                continue
            seen.add(id(each))
            if inner := members(each):
                todo += reversed(inner)
            elif (cause := relayed_failure(each)) is not None and not is_instance(each, self._classes):
                todo.append(cause)
            elif not (is_instance(each, self._classes) if assertion_in(each) is None else self.allows_assertions):
                yield each

    def argument(self, errors: Iterable[BaseException] = ()) -> str:
        """Return the code for this option with the classes of `errors` added, or "" if it allows nothing."""
        if self.allows_all:
            return "unread_failures=True"
        names = [*dict.fromkeys(name for _, name in self._names(errors))]
        return f"unread_failures={names[0] if len(names) == 1 else '(' + ', '.join(names) + ')'}" if names else ""

    def advice(self, refused: list[BaseException], other_arguments: str) -> str:
        """Return the sentence and the lines of code that allow the `refused` errors."""
        imports = {f"from {module} import {name.partition('.')[0]}" for module, name in self._names(refused) if module}
        lines = (*sorted(imports), self._usage.format(self.argument(refused) + other_arguments))
        return "If the test causes this on purpose, write:" + "".join(f"\n    {line}" for line in lines)

    def _names(self, errors: Iterable[BaseException]) -> Iterator[tuple[str, str]]:
        """Yield the module to import from, if any, and the name of each class."""
        yield from (("", _import_of(each)[1]) for each in self._classes)
        for error in errors:
            if assertion_in(error) is not None:
                yield "", "AssertionError"
            else:
                yield _import_of(_class_of(error))


def allowed_failures(option: object, usage: str) -> AllowedFailures:
    """Check `option`, unless a fixture or a decorator has done so and has recorded its own usage."""
    return option if isinstance(option, AllowedFailures) else AllowedFailures(option, usage)


def _import_of(cls: type[BaseException]) -> tuple[str, str]:
    """Return the module and name of `cls`, or of the nearest base class that a decorator can refer to."""
    named = next(each for each in cls.__mro__ if _found_by_name(each) is each)
    module = named.__module__
    is_at_hand = module in ("builtins", "__main__") or module.rpartition(".")[2].startswith("test_")
    return "" if is_at_hand else module, named.__qualname__


def _found_by_name(cls: type) -> object:
    """Return what has the module and name of `cls`, if that module has been imported."""
    found: object = sys.modules.get(cls.__module__)
    for name in cls.__qualname__.split("."):
        found = getattr(found, name, None)
    return found


def assertion_in(error: BaseException) -> BaseException | None:
    """Return the first failed assertion that `error` is, contains or replaced."""
    return next((each for each in related_errors(error) if is_instance(each, (AssertionError,))), None)


def is_instance(error: BaseException, classes: ErrorClasses) -> bool:
    """Like `isinstance`, but an error from another process also counts as what it stands for."""
    return isinstance(error, classes) or issubclass(_class_of(error), classes)


def remote_identity(error: BaseException) -> tuple[str, str] | None:
    """Return the class name and message that a `RemoteFailure` stands for, without importing remoting."""
    is_remote = type(error).__name__ == "RemoteFailure"
    return (getattr(error, "kind", ""), getattr(error, "text", "")) if is_remote else None


def _class_of(error: BaseException) -> type[BaseException]:
    """Return the class of `error`. Another process sends only a name, so that is looked up, simplest class first."""
    if (identity := remote_identity(error)) is not None:
        classes: list[type[BaseException]] = [BaseException]
        for each in classes:
            if each.__qualname__ == identity[0]:
                return each
            classes += type.__subclasses__(each)
    if getattr(type(error), "is_copy_", False):  # from the child process of a job
        original = _found_by_name(type(error))
        if isinstance(original, type) and issubclass(original, BaseException):
            return original
    return type(error)
