"""Serialize Pydantic 2 models with Pydantic's own serializers and validators. Only the application imports Pydantic."""

from __future__ import annotations

import sys
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterator

# Pydantic field names cannot start with an underscore, so these keys are free.
_ROOT: Final = "__root__"
_UNSET: Final = "__unset__"


def is_model(cls: object) -> bool:
    """Return whether `cls` is a Pydantic 2 model class."""
    base = getattr(sys.modules.get("pydantic.main"), "BaseModel", None)
    return isinstance(cls, type) and base in cls.__mro__ and hasattr(cls, "model_validate")


def write_model(model: Any) -> dict[str, Any]:
    """Convert a model to plain data. Raises `ValueError` if `read_model` would not restore the same field values."""
    from pydantic import RootModel
    from pydantic_core import to_jsonable_python

    cls = model.__class__
    # Python mode keeps binary data and non-finite floats, which JSON mode would not.
    fields: Any = model.model_dump(round_trip=True, by_alias=False, warnings=False)
    if RootModel in cls.__mro__ or fields.__class__ is not dict:
        fields = {_ROOT: fields}
    # Defaults are sent, because a default factory would give the receiver another value. Listing them keeps
    # `model_dump(exclude_unset=True)` correct there.
    unset = {
        path: sorted(names)
        for path, one in _models_in(model)
        if (names := one.__class__.model_fields.keys() - one.model_fields_set)
    }
    if unset:
        fields[_UNSET] = unset
    packed = msgspec.msgpack.encode(fields, enc_hook=to_jsonable_python)
    _check_equal(model, read_model(cls, msgspec.msgpack.decode(packed)), cls.__name__)
    # Decoded again, because a validator may have modified its input.
    return msgspec.msgpack.decode(packed, type=dict[str, Any])


def read_model(cls: Any, fields: dict[str, Any]) -> Any:
    """Validate the output of `write_model`, which is consumed. Raises Pydantic's `ValidationError`."""
    unset = fields.pop(_UNSET, None)
    # Strict mode would reject the wire forms of tuples, UUIDs and enums.
    model = cls.model_validate(fields.get(_ROOT, fields), strict=False, by_alias=False, by_name=True)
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
    if sent == decoded or (sent != sent and decoded != decoded):
        return
    # `==` between zones is always false in a repeated daylight-saving hour.
    if all(isinstance(one, datetime) and one.tzinfo for one in (sent, decoded)) and not sent - decoded:
        return
    raise ValueError(
        f"{path}: this {sent.__class__.__qualname__} value would arrive changed; check for a secret or excluded field, "
        "an imprecise field type, or a validator that is not idempotent"
    )
