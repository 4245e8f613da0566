"""Serialize Pydantic 2 models with Pydantic's own serializers and validators. Only the application imports Pydantic.

`_classes` inspects classes, and `_format` writes and reads models. `_compare` checks each written model against its
restored copy, and `_union_members` stores the classes that a union would otherwise lose.
"""

from ._classes import classes_of, declared_classes, extra_kind, is_model, is_pydantic_dataclass, is_root_model
from ._format import ROOT, UNSET, dataclass_reader, extra_names, pack_as_field, read_model, write_model

__all__ = [
    "ROOT",
    "UNSET",
    "classes_of",
    "dataclass_reader",
    "declared_classes",
    "extra_kind",
    "extra_names",
    "is_model",
    "is_pydantic_dataclass",
    "is_root_model",
    "pack_as_field",
    "read_model",
    "write_model",
]
