"""Serialize a job's arguments, each as the annotated type of its parameter.

Only the arguments that the caller passed are stored, by name. A worker therefore applies its own defaults, and needs
only the parameters that were set.
"""

from __future__ import annotations

import inspect
import sys
import typing
from typing import TYPE_CHECKING, Any, Final, final

from actors._errors import InvalidSetting
from lifecycle._util._callables import layers, own_signature
from transport.wire._values import UnknownFields, ValueCodec

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

MAX_ARGUMENT_BYTES: Final = 16_000_000
_VARIADIC: Final = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


def _signature(function: Callable[..., object]) -> inspect.Signature:
    """Return the signature, even if an annotation names a type that is not defined, as the result's may."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
    return own_signature(function, follow_wrapped=True)


@final
class ArgumentCodec:
    """The codec of one function's arguments. The constructor raises `InvalidSetting`."""

    def __init__(self, name: str, function: Callable[..., object]) -> None:
        self._name = name
        self._signature = _signature(function)
        scope = next((vars_ for one in layers(function)[::-1] if (vars_ := getattr(one, "__globals__", None))), None)
        self._codecs = {each.name: self._codec(each, scope or {}) for each in self._signature.parameters.values()}
        self._parameters = tuple(self._signature.parameters.values())
        self._named = [each.name for each in self._parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
        self._required = {each.name for each in self._parameters if each.default is each.empty}
        self._is_plain = all(each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY) for each in self._parameters)

    def _codec(self, parameter: inspect.Parameter, scope: dict[str, Any]) -> ValueCodec:
        prefix = f"Invalid parameter {parameter.name!r} of job {self._name}"
        if parameter.annotation is parameter.empty:
            raise InvalidSetting(f"{prefix}: it has no type annotation. Add one, such as `{parameter.name}: str`.")
        holder = type("Holder", (), {"__annotations__": {"value": parameter.annotation}})
        try:
            kind: Any = typing.get_type_hints(holder, scope, scope, include_extras=True)["value"]
        except Exception as error:
            advice = "Define or import the type at module level before the job, and not only under TYPE_CHECKING."
            raise InvalidSetting(f"{prefix}: its annotation cannot be evaluated ({error}). {advice}") from None
        if parameter.kind is parameter.VAR_POSITIONAL:
            kind = tuple[kind, ...]
        elif parameter.kind is parameter.VAR_KEYWORD:
            kind = dict[str, kind]
        try:
            codec = ValueCodec(kind, MAX_ARGUMENT_BYTES)
        except ValueError as error:
            raise InvalidSetting(f"{prefix}: it cannot be serialized: {error}") from None
        if codec.omitted_fields:
            raise InvalidSetting(f"{prefix}: {codec.omitted_fields[0]} has init=False, so it would not be stored")
        return codec

    def encode(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> dict[str, bytes]:
        """Serialize the arguments of a call. Raises `TypeError`."""
        encoded: dict[str, bytes] = {}
        for name, value in self._bind(args, kwargs).items():
            try:
                encoded[name] = self._codecs[name].encode(value)
            except ValueError as error:
                raise TypeError(f"Cannot enqueue {self._name}: invalid argument {name!r}: {error}") from None
        return encoded

    def _bind(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> Mapping[str, object]:
        if self._is_plain:  # `Signature.bind` would be a tenth of the cost of an enqueue.
            arguments = dict(zip(self._named, args, strict=False)) | dict(kwargs)
            if len(arguments) == len(args) + len(kwargs) and self._required <= arguments.keys() <= self._codecs.keys():
                return arguments
        try:
            return self._signature.bind(*args, **kwargs).arguments
        except TypeError as error:
            raise TypeError(f"Cannot enqueue {self._name}: {error}") from None

    def decode(self, stored: Mapping[str, bytes]) -> tuple[list[object], dict[str, object]]:
        """Reverse `encode`, which another version of the function may have called, and apply the defaults.

        Raises `UnknownFields` if this version lacks a parameter or field that was set, and otherwise `TypeError`.
        """
        if not stored.keys() <= self._codecs.keys():
            raise UnknownFields(stored.keys() - self._codecs.keys())
        args: list[object] = []
        kwargs: dict[str, object] = {}
        problems: list[str] = []
        for parameter in self._parameters:
            name, kind = parameter.name, parameter.kind
            value: Any = parameter.default
            if name in stored:
                try:
                    value = self._codecs[name].decode(stored[name])
                except UnknownFields as error:
                    raise UnknownFields(f"{name}.{path}" for path in error.paths) from None
                except ValueError as error:
                    problems.append(f"invalid stored argument {name!r}: {error}")
                    continue
            elif kind in _VARIADIC:
                continue
            elif name in self._required:
                problems.append(f"it was enqueued without {name!r}; give that parameter a default")
            if kind is parameter.VAR_POSITIONAL:
                args += value
            elif kind is parameter.VAR_KEYWORD:
                kwargs |= value
            elif kind is parameter.KEYWORD_ONLY:
                kwargs[name] = value
            else:
                args.append(value)
        if problems:
            raise TypeError(f"Cannot call {self._name}: {'; '.join(problems)}")
        return args, kwargs
