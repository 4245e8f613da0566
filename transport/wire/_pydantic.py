"""Serialize Pydantic 2 models with Pydantic's own serializers and validators. Only the application imports Pydantic."""

from __future__ import annotations

import sys
from datetime import datetime
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import msgspec

from ._custom import REGISTERED, TYPE_KEY, VALUE_KEY, active_reference_types, is_tagged, nearest

if TYPE_CHECKING:
    from collections.abc import Iterator

# Pydantic field names cannot start with an underscore, so these keys are free.
ROOT: Final = "__root__"
UNSET: Final = "__unset__"


def is_model(cls: object) -> bool:
    """Return whether `cls` is a Pydantic 2 model class."""
    base = getattr(sys.modules.get("pydantic.main"), "BaseModel", None)
    return isinstance(cls, type) and base in cls.__mro__ and hasattr(cls, "model_validate")


def is_root_model(cls: object) -> bool:
    """Return whether `cls` is a subclass of Pydantic's `RootModel`."""
    return getattr(cls, "__pydantic_root_model__", False) and is_model(cls)


def write_model(model: Any, *, for_storage: bool = False) -> dict[str, Any]:
    """Convert a model to plain data. Raises `ValueError` if `read_model` would not restore the same field values.

    With `for_storage`, the result is that for the restored model, with sorted sets.
    """
    cls = model.__class__
    fields = _dump(model)
    # Defaults are sent, because a default factory would give the receiver another value. Listing them keeps
    # `model_dump(exclude_unset=True)` correct there.
    unset = {
        path: sorted(names)
        for path, one in _models_in(model)
        if (names := one.__class__.model_fields.keys() - one.model_fields_set)
    }
    bookkeeping = {UNSET: unset} if unset else {}
    packed = _pack(fields | bookkeeping)
    restored = read_model(cls, msgspec.msgpack.decode(packed))
    _check_equal(model, restored, cls.__name__)
    if for_storage:
        packed = _pack(_sort_sets(_dump(restored)) | bookkeeping)
    # Decoded again, because a validator may have modified its input.
    return msgspec.msgpack.decode(packed, type=dict[str, Any])


def pack_as_field(value: Any, kind: Any) -> bytes:
    """Serialize `value` as a stored model does in a field of type `kind`. May raise any exception."""
    from pydantic import TypeAdapter

    adapter = TypeAdapter[Any](kind)
    for _ in range(2):  # The first pass does not validate the defaults within a model instance.
        value = adapter.validate_python(value, strict=False, by_alias=False, by_name=True)
        value = adapter.dump_python(value, round_trip=True, by_alias=False, warnings=False)
    return _pack(_sort_sets(value))


def _dump(model: Any) -> dict[str, Any]:
    # Python mode keeps binary data and non-finite floats, which JSON mode would not.
    fields: Any = model.model_dump(round_trip=True, by_alias=False, warnings=False)
    return {ROOT: fields} if model.__pydantic_root_model__ or fields.__class__ is not dict else fields


def _pack(data: Any) -> bytes:
    return msgspec.msgpack.encode(data, enc_hook=_to_plain)


def _to_plain(value: object) -> Any:
    """Convert a value that MessagePack lacks. Pydantic comes first, so registering a type never changes a format."""
    from pydantic_core import PydanticSerializationError, to_jsonable_python

    try:
        return to_jsonable_python(value)
    except PydanticSerializationError as error:
        if (custom := nearest(type(value))) is None:
            name = type(value).__name__
            raise ValueError(f"{error}; call transport.wire.register_type({name}, ...) at import time") from error
    return {TYPE_KEY: custom.cls.__name__, VALUE_KEY: custom.unstructure(value)}


@lru_cache(maxsize=1024)
def _checks_instances(cls: Any) -> bool:
    """Return whether a model has a field of an arbitrary class. Other models need no search for tagged values."""
    return "'is-instance'" in repr(cls.__pydantic_core_schema__) or not cls.__pydantic_complete__


def _structure_tagged(data: Any) -> Any:
    if is_tagged(data):
        found = [custom for custom in REGISTERED.values() if custom.cls.__name__ == data[TYPE_KEY]]
        found = found or [custom for custom in active_reference_types() if custom.cls.__name__ == data[TYPE_KEY]]
        if len(found) > 1:
            raise ValueError(f"two registered classes are named {data[TYPE_KEY]}, so a Pydantic model can use neither")
        if found:
            return found[0].structure(found[0].decode(msgspec.msgpack.encode(data[VALUE_KEY])), found[0].cls)
    if data.__class__ is dict:
        return {key: _structure_tagged(value) for key, value in data.items()}
    return list(map(_structure_tagged, data)) if data.__class__ is list else data


def _sort_sets(data: Any) -> Any:
    cls = data.__class__
    if cls is dict:
        return {key: _sort_sets(value) for key, value in data.items()}
    if cls is set or cls is frozenset:
        return sorted(map(_sort_sets, data), key=_pack)
    return list(map(_sort_sets, data)) if cls is list or cls is tuple else data


def read_model(cls: Any, fields: dict[str, Any]) -> Any:
    """Validate the output of `write_model`, which is consumed. Raises Pydantic's `ValidationError`."""
    unset = fields.pop(UNSET, None)
    if (REGISTERED or active_reference_types()) and _checks_instances(cls):
        fields = _structure_tagged(fields)
    # Strict mode would reject the wire forms of tuples, UUIDs and enums.
    model = cls.model_validate(fields.get(ROOT, fields), strict=False, by_alias=False, by_name=True)
    if unset:
        for path, one in _models_in(model):
            one.model_fields_set.difference_update(unset.get(path, ()))
    return model


def _children(value: Any) -> dict[Any, Any] | None:
    """Return the fields of a model or the items of an ordered container, or None for any other value."""
    cls = value.__class__
    if is_model(cls):
        return {name: getattr(value, name) for name in cls.model_fields} | dict(value.model_extra or ())
    if issubclass(cls, dict):
        return dict(value)
    return dict(enumerate(list[Any](value))) if issubclass(cls, list | tuple) else None


def _models_in(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    if is_model(value.__class__):
        yield path, value
    for key, child in (_children(value) or {}).items():
        yield from _models_in(child, f"{path}.{key}")


def _check_equal(sent: Any, decoded: Any, path: str) -> None:
    """Compare field by field, because `==` on models includes private attributes and fails for NaN."""
    ours, theirs = _children(sent), _children(decoded)
    if sent.__class__ is decoded.__class__ and ours is not None and theirs is not None and ours.keys() == theirs.keys():
        for key, child in ours.items():
            _check_equal(child, theirs[key], f"{path}.{key}")
        return
    custom = nearest(sent.__class__) if isinstance(decoded, sent.__class__) else None
    if custom.is_same(sent, decoded) if custom else sent == decoded or (sent != sent and decoded != decoded):
        return
    # `==` between zones is always false in a repeated daylight-saving hour.
    if all(isinstance(one, datetime) and one.tzinfo for one in (sent, decoded)) and not sent - decoded:
        return
    raise ValueError(
        f"{path}: this {sent.__class__.__qualname__} value would arrive changed; check for a secret or excluded field, "
        "an imprecise field type, or a validator that is not idempotent"
    )
