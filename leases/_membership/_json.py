"""The JSON schema of member records. Imported on first use."""

from typing import Annotated

import msgspec


class MemberJsonHeader(msgspec.Struct):
    """The field common to all format versions."""

    format: Annotated[int, msgspec.Meta(ge=1)]


class MemberJson(msgspec.Struct):
    """Format 1."""

    name: str
    address: str
    capabilities: list[str]
    metadata: dict[str, str]
