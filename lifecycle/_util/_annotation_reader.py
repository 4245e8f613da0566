"""Read the annotations and signatures of an application's classes and functions. No other module does that.

Invariants: An annotation is evaluated only if a caller needs that very annotation, and each one by itself. So one that
is not needed raises nothing and resolves no lazy import.

Design: Python compiles all annotations of a class or function into one `__annotate__` function. This module gets their
text from a copy of that function that can see no names, and evaluates one text on demand, with the names that the
original sees.

Rejected: the formats of `annotationlib`, and so `inspect.signature` and `typing.get_type_hints` on the application's
objects. Each format evaluates all annotations, even `STRING`, and lets a field named `date` hide the type `date`.
"""

import ast
import builtins
import gc
import inspect
import sys
import typing
from annotationlib import Format, ForwardRef, call_annotate_function, call_evaluate_function, get_annotations, type_repr
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from types import CellType, CodeType, FunctionType, LazyImportType, MethodType, ModuleType, SimpleNamespace
from typing import Annotated, Any, Final, TypeAliasType, Union, cast, final, get_args, get_origin

_CLASS_BODY: Final = "__classdict__"
"""The variable through which the annotations in a class, and those of its methods, see the members of the class."""

_MAX_DEPTH: Final = 32
"""Ends the expansion of a type alias that contains itself."""


@final
class Annotation:
    """One annotation of a class or function, which is not evaluated until `evaluate` is called."""

    __slots__ = ("_cls", "_owner", "_select", "_value", "text")

    def __init__(self, text: str, value: object, owner: object, cls: type[object] | None = None) -> None:
        self.text = text
        """The source code."""
        self._value = value
        """A `_Deferred`, or what Python has evaluated."""
        self._owner = owner
        self._cls = owner if isinstance(owner, type) else cls
        self._select: Callable[[Any], object] | None = None

    @classmethod
    def of(cls, value: object, owner: object) -> Annotation:
        """Wrap a string or a type, which may contain strings, that was written in the class or function `owner`."""
        if isinstance(value, Annotation):
            return value
        text = value.__forward_arg__ if isinstance(value, ForwardRef) else value
        return cls(text if isinstance(text, str) else type_repr(value), value, owner)

    def __repr__(self) -> str:
        return self.text

    def is_same(self, other: Annotation) -> bool:
        """Return whether it is written like `other`. Two type variables of one name have the same text, but differ."""
        return self.text == other.text and self._value == other._value

    def within(self, cls: type[object]) -> Annotation:
        """Return this annotation of a method with the knowledge of its class, whose names its strings can use."""
        found = Annotation(self.text, self._value, self._owner, cls)
        found._select = self._select
        return found

    def part(self, select: Callable[[Any], object]) -> Annotation:
        """Return an annotation that evaluates to what `select` takes from this one, such as the type of its items."""
        found = Annotation(self.text, self._value, self._owner, self._cls)
        found._select = select
        return found

    def evaluate(self, *, include_extras: bool = True) -> Any:
        """Return the type, without any strings in it. Raises whatever evaluating it raises; see `explain_failure`."""
        value, module = self._value, _module_of(self._owner)
        names = self._names_for_strings(module)
        if isinstance(value, _Deferred):
            value = value.evaluate(self.text, names)
        if type(value) is not type:
            holder = SimpleNamespace(__annotations__={"value": value})
            value = typing.get_type_hints(holder, module, names, include_extras)["value"]
        return value if self._select is None else self._select(value)

    def outer_names(self) -> set[str]:
        """Return the names of the classes in it, without their arguments: `list` and `None` for `list[int] | None`.

        It looks through aliases, but evaluates and imports nothing, so it also works for names that are undefined.
        """
        value, module = self._value, _module_of(self._owner)
        names = self._names_for_strings(module)
        if isinstance(value, _Deferred):
            names, value = names | value.names, self.text
        return set(_outer_names(value, module, names, _MAX_DEPTH))

    def _names_for_strings(self, module: Mapping[str, Any]) -> dict[str, Any]:
        """Return the names that a string sees besides those of its module, which come before the members of a class."""
        cls, names = self._cls, dict[str, Any]()
        if cls is not None:
            names = {name: one for name, one in vars(cls).items() if name not in module and not _hides(name, one, {})}
            # A class names itself, as in `Call["Cart"]`, also where its module cannot supply that name.
            if cls.__name__ not in module or cls.__qualname__.endswith(f"<locals>.{cls.__name__}"):
                names[cls.__name__] = cls
        for scope in (cls, self._owner):
            names |= {one.__name__: one for one in getattr(scope, "__type_params__", ())}
        return names


def evaluate(annotation: object, owner: object, *, include_extras: bool = True) -> Any:
    """Evaluate an `Annotation`, or the strings in a type that was written in `owner`, as in a class's header."""
    return Annotation.of(annotation, owner).evaluate(include_extras=include_extras)


def evaluate_if_possible(annotation: object, owner: object) -> object:
    """Like `evaluate`, but return the annotation itself if that fails."""
    try:
        return evaluate(annotation, owner)
    except Exception:  # Its names may be imported only for type checkers.
        return annotation


def explain_failure(error: Exception, what: str = "the annotation") -> str:
    """Return the problem and the remedy if evaluating an annotation has raised `error`. The caller names the field."""
    problem = f"{what} cannot be evaluated at run time ({error})"
    if isinstance(error, NameError) and error.name:
        return (
            f"{problem}; define or import {error.name} at module level, and not only under TYPE_CHECKING (a `lazy`"
            " import avoids a cycle)"
        )
    return f"{problem}; correct the import that it needs" if isinstance(error, ImportError) else problem


def annotations_of(owner: Any) -> dict[str, Annotation]:
    """Return the annotations that are written in a function, or in the body of a class, without those of its bases."""
    annotate = getattr(owner, "__annotate__", None)
    if isinstance(annotate, _Annotate):
        return annotate.annotations
    if type(annotate) is not FunctionType or (texts := _texts(annotate.__code__)) is None:
        values = get_annotations(owner, format=Format.FORWARDREF)
        if type(annotate) is FunctionType and _CLASS_BODY in annotate.__code__.co_freevars:
            is_intact = isinstance(owner, type) and _members(owner, values).isdisjoint(annotate.__code__.co_names)
            values = values if is_intact else _evaluate_all(annotate, _bound_names(annotate))
        return {name: Annotation.of(value, owner) for name, value in values.items()}
    names = _bound_names(annotate)
    found = {name: Annotation(text, _Deferred(annotate, name, names), owner) for name, text in texts.items()}
    # Keep what a decorator has evaluated or assigned. A variable may also have changed since, as in a loop.
    if (cached := _cached_annotations(owner)) is None:
        return found
    members = _members(owner, cached) if isinstance(owner, type) else set(_variables(annotate).get(_CLASS_BODY, ()))
    used = {name: _names_in(text) or annotate.__code__.co_names for name, text in texts.items()}
    sees_member = {name for name in texts if not members.isdisjoint(used[name])}
    return {name: found[name] if name in sees_member else Annotation.of(one, owner) for name, one in cached.items()}


def _cached_annotations(owner: Any) -> dict[str, Any] | None:
    """Return `__annotations__` if Python has already evaluated it. A function has no attribute that tells."""
    if type(owner) is not FunctionType:
        return vars(owner).get("__annotations_cache__") if isinstance(owner, type) else None
    others = set(map(id, (owner.__globals__, owner.__builtins__, owner.__kwdefaults__, vars(owner))))
    return next((one for one in gc.get_referents(owner) if id(one) not in others and one.__class__ is dict), None)


def inherited_annotations(cls: type[object]) -> dict[str, Annotation]:
    """Return the annotations of a class and its bases."""
    return {name: one for base in reversed(cls.__mro__) for name, one in annotations_of(base).items()}


def annotate_class(cls: type[object], annotations: dict[str, Annotation]) -> None:
    """Give a generated class these annotations. Other libraries then get their types from `Annotation.evaluate`."""
    cls.__annotate__ = _Annotate(annotations)


def is_read_alike_by_python(cls: type[object], fields: list[str]) -> bool:
    """Return whether evaluating all annotations of `cls` imports nothing more, and gives `fields` our types."""
    for base in cls.__mro__:
        others = (one.text for name, one in annotations_of(base).items() if name not in fields)
        if any(type(_module_of(base).get(name)) is LazyImportType for text in others for name in _names_in(text)):
            return False
    try:
        theirs, ours = typing.get_type_hints(cls), inherited_annotations(cls)
        return all(theirs[name] == ours[name].evaluate(include_extras=False) for name in fields)
    except Exception:
        return False


def read_signature(fn: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Like `inspect.signature`, but each annotation is an `Annotation`, or else `Signature.empty`."""
    copy = _with_unevaluated_annotations(fn, follow_wrapped)
    signature = inspect.signature(copy, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
    written = [signature.return_annotation, *(one.annotation for one in signature.parameters.values())]
    if all(one is signature.empty or type(one) is Annotation for one in written):
        return signature
    owner = inspect.unwrap(fn)  # It has declared a `__signature__`, or is not written in Python.
    returned, *kinds = (one if one is signature.empty else Annotation.of(one, owner) for one in written)
    parameters = [one.replace(annotation=kind) for one, kind in zip(signature.parameters.values(), kinds, strict=True)]
    return signature.replace(parameters=parameters, return_annotation=returned)


def _with_unevaluated_annotations(fn: Any, follow_wrapped: bool, depth: int = _MAX_DEPTH) -> Any:
    """Return a callable with the signature of `fn`, in which `inspect.signature` finds nothing to evaluate."""
    inner = partial(_with_unevaluated_annotations, follow_wrapped=follow_wrapped, depth=depth - 1)
    cls: Any = fn.__class__
    if cls is MethodType:
        return MethodType(inner(fn.__func__), fn.__self__)
    if not depth or getattr(fn, "__signature__", None) is not None or hasattr(fn, "__partialmethod__"):
        return fn
    if follow_wrapped and type not in cls.__mro__ and hasattr(fn, "__wrapped__"):
        return inner(fn.__wrapped__)
    if type(fn) is FunctionType:
        copy = FunctionType(fn.__code__, fn.__globals__, None, fn.__defaults__, fn.__closure__, fn.__kwdefaults__)
        copy.__annotations__ = annotations_of(fn)
        return copy
    if partial in cls.__mro__:
        return partial(inner(fn.func), *fn.args, **fn.keywords)
    entered = [inspect.getattr_static(cls, "__call__", None)]
    if isinstance(fn, type):
        entered += (getattr(fn, name) for base in fn.__mro__ for name in ("__new__", "__init__") if name in vars(base))
    return next((MethodType(inner(one), fn) for one in entered if type(one) is FunctionType), fn)


@final
class _Annotate:
    """The `__annotate__` function of a generated class."""

    def __init__(self, annotations: dict[str, Annotation]) -> None:
        self.annotations = annotations

    def __call__(self, format: int, /) -> dict[str, Any]:
        if format == Format.VALUE:
            return {name: one.evaluate() for name, one in self.annotations.items()}
        if format == Format.STRING:
            return {name: one.text for name, one in self.annotations.items()}
        found = {name: evaluate_if_possible(one, None) for name, one in self.annotations.items()}
        return {name: ForwardRef(one.text) if isinstance(one, Annotation) else one for name, one in found.items()}


# -- deferred annotations


@final
class _Deferred:
    """The entry `name` of a function that the compiler has generated for `__annotate__`."""

    __slots__ = ("_annotate", "_name", "names")

    def __init__(self, annotate: FunctionType, name: str, names: dict[str, Any]) -> None:
        self._annotate, self._name = annotate, name
        self.names = names
        """The values of its names when it was read. A variable may change later, as in a loop."""

    def evaluate(self, text: str, names_for_strings: dict[str, Any]) -> object:
        """Evaluate its text. That of a string has no quotes, so it also needs the names that a string sees."""
        annotate = self._annotate
        names = names_for_strings | _bound_names(annotate) | self.names
        if _is_text_exact(annotate.__code__):
            return eval(_compiled(text), annotate.__globals__, names)
        return _evaluate_all(annotate, names)[self._name]


def _evaluate_all(annotate: FunctionType, names: dict[str, Any]) -> dict[str, Any]:
    """Evaluate annotations that have no exact text, as far as possible. `names` replaces the members of their class."""
    cells = zip(annotate.__code__.co_freevars, annotate.__closure__ or (), strict=True)
    closure = tuple(CellType(names) if name == _CLASS_BODY else cell for name, cell in cells)
    copy = FunctionType(annotate.__code__, annotate.__globals__, closure=closure)
    return call_annotate_function(copy, Format.FORWARDREF)


@lru_cache(maxsize=1024)
def _texts(code: CodeType, call: Callable[..., Any] = call_annotate_function) -> Any:
    """Return the result of an `__annotate__` function, or of the function behind a `type` alias, as text.

    Return None for a function that the compiler has not generated, such as that of a `TypedDict`. It fails here.
    """
    blind = FunctionType(code, {"__builtins__": {}}, closure=tuple(CellType() for _ in code.co_freevars))
    try:
        with suppress(NotImplementedError):
            blind(Format.STRING)
            return None  # It handles this format itself, so it is written by hand after all.
        return call(blind, Format.STRING)
    except Exception:  # An expression needs real values, as an f-string does.
        return None


@lru_cache(maxsize=1024)
def _is_text_exact(code: CodeType) -> bool:
    """Return False if the text has lost something, as Python's does for a lambda or a condition."""
    shown = {name for text in _texts(code).values() for name in _names_in(text)}
    has_function = any(isinstance(one, CodeType) for one in code.co_consts)
    return not has_function and all(name in shown or name.startswith("__") for name in code.co_names + code.co_freevars)


@lru_cache(maxsize=1024)
def _compiled(text: str) -> CodeType:
    return compile(f"({text},)[0]", "<annotation>", "eval")  # The tuple allows `*Ts`.


def _names_in(text: str) -> tuple[str, ...]:
    try:
        return _compiled(text).co_names
    except SyntaxError:
        return ()


# -- names


def _module_of(owner: Any) -> dict[str, Any]:
    """Return the global names of the place where the annotations of `owner` were written."""
    if not isinstance(owner, type) and hasattr(owner := inspect.unwrap(owner), "__globals__"):
        return cast("dict[str, Any]", owner.__globals__)
    return getattr(sys.modules.get(getattr(owner, "__module__", "")), "__dict__", {})


def _is_bound(name: str, module: dict[str, Any]) -> bool:
    return name in module and type(module[name]) is not LazyImportType


def _variables(annotate: Any) -> dict[str, Any]:
    """Return the variables of enclosing scopes that a function uses, except those that are not assigned yet."""
    found: dict[str, Any] = {}
    for name, cell in zip(annotate.__code__.co_freevars, annotate.__closure__ or (), strict=True):
        with suppress(ValueError):
            found[name] = cell.cell_contents
    return found


def _bound_names(annotate: Any) -> dict[str, Any]:
    """Return the present values of the names that an `__annotate__` function uses, other than lazy imports."""
    code, module = annotate.__code__, annotate.__globals__
    names = {name: module[name] for name in code.co_names if _is_bound(name, module)} | _variables(annotate)
    members = names.pop(_CLASS_BODY, {})
    for name in code.co_names + code.co_freevars:
        if name in members and not _hides(name, members[name], names if name in names else module):
            names[name] = members[name]
    return names


def _members(cls: type[object], annotations: Mapping[str, object]) -> set[str]:
    """Return the names that the body of a class may have assigned. `dataclass` deletes some fields from the class."""
    return vars(cls).keys() | annotations.keys()


def _hides(name: str, member: object, outer: Mapping[str, Any]) -> bool:
    """Return whether a member of a class is no type, but has the name of one, like a field `date`."""
    return _is_type(outer.get(name, vars(builtins).get(name))) and not _is_type(member)


def _is_type(value: object) -> bool:
    """Return whether `value` can be a type, or the first part of a dotted name of one."""
    is_from_typing = type(value).__module__ in ("typing", "typing_extensions") or get_origin(value) is not None
    return is_from_typing or isinstance(value, type | ModuleType | LazyImportType)


def _outer_names(kind: Any, module: dict[str, Any], names: dict[str, Any], depth: int) -> Iterator[str]:
    """Yield the `Annotation.outer_names` of a type, of a text, or of a part of its syntax tree."""
    parts: list[Any] = []
    match kind:
        case _ if not depth:
            return
        case str() | ForwardRef():
            with suppress(SyntaxError):
                parts = [ast.parse(kind if isinstance(kind, str) else kind.__forward_arg__, mode="eval").body]
        case ast.BinOp():
            parts = [kind.left, kind.right]
        case ast.Constant():
            parts = [kind.value]
        case ast.Subscript(value=head, slice=inside):
            arguments = inside.elts if isinstance(inside, ast.Tuple) else [inside]
            members: dict[str, list[Any]] = {
                "Annotated": arguments[:1],
                "Optional": [*arguments, None],
                "Union": arguments,
            }
            parts = members.get(getattr(head, "id", getattr(head, "attr", "")), [head])
        case ast.Name(id=name) if name in names or _is_bound(name, module):
            parts = [names[name] if name in names else module[name]]
        case ast.Name(id=name) | ast.Attribute(attr=name):
            yield name
        case TypeAliasType(evaluate_value=FunctionType() as function):
            module, names = function.__globals__, _bound_names(function)
            parts = [_texts(function.__code__, call_evaluate_function) or ""]
        case _ if (origin := get_origin(kind)) is not None:
            parts = [*get_args(kind)] if origin is Union else [get_args(kind)[0] if origin is Annotated else origin]
        case _:
            yield "None" if kind is None or kind is type(None) else getattr(kind, "__name__", type(kind).__name__)
    for part in parts:
        yield from _outer_names(part, module, names, depth - 1)
