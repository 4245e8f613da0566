"""Apply the `version` and `upgrades` of an entity's class, or of a state file's class, to a stored value."""

from typing import Any, Final

import msgspec

from lifecycle._util._callables import is_async, synchronous
from lifecycle._util._text import describe_error
from lifecycle._util._validation import is_integer

from ._builtins import encode_subclass, pack
from ._zones import DATETIME, ZonedText, replace_zoned_texts, unpack_plain, with_zoned_texts

_KEPT: Final = (bytes, bytearray, memoryview, *DATETIME)


def check_upgrades(cls: Any) -> None:
    """Raise `ValueError` unless the `version` and `upgrades` of `cls` are valid."""
    version = getattr(cls, "version", 1)
    if not is_integer(version, 1, 10**9):
        raise ValueError(f"{cls.__name__}.version must be a positive integer (got {version!r})")
    if not all(is_integer(old, 1, version - 1) for old in cls.upgrades):
        raise ValueError(f"The keys of {cls.__name__}.upgrades must be versions below {version}")
    if any(map(is_async, cls.upgrades.values())):
        raise ValueError(f"The functions in {cls.__name__}.upgrades must be synchronous")


def upgraded(cls: Any, stored_version: int, own_version: int, data: Any) -> Any:
    """Pass plain `data` through the functions in `cls.upgrades`. Raises `ValueError`."""
    if stored_version > own_version:
        raise ValueError(f"it has version {stored_version}, but this process has version {own_version}")
    for version in range(stored_version, own_version):
        upgrade = cls.upgrades.get(version)
        if upgrade is None:
            raise ValueError(f"{cls.__name__}.upgrades has no function for version {version}")
        try:
            result = synchronous(upgrade, "An upgrade")(replace_zoned_texts(data, ZonedText.as_datetime))
            result = msgspec.to_builtins(result, builtin_types=_KEPT, enc_hook=encode_subclass)
            data = unpack_plain(pack(with_zoned_texts(result)))
        except Exception as error:
            raise ValueError(f"the upgrade of version {version} raised {describe_error(error)}") from error
    return data
