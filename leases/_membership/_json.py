"""The JSON of a member's record, as msgspec reads it. Loaded when the first record is read."""

from __future__ import annotations

from typing import Annotated

import msgspec


class Head(msgspec.Struct):
    """What every format has."""

    format: Annotated[int, msgspec.Meta(ge=1)]


class Record(msgspec.Struct):
    """Format 1."""

    name: str
    address: str
    capabilities: list[str]
    metadata: dict[str, str]
