"""Look up private names of Trio, any of which another version may lack.

No module may need one while it is imported. `tests/project/test_private_names.py` lists all that Tenure uses.
"""

from typing import Any

import attrs
import trio


def find_internal(path: str) -> Any:
    """Return the module, class or attribute at a dotted `path` such as `trio._core._run.Runner`, or None."""
    found: Any = trio
    for name in path.split(".")[1:]:
        # Without slots, the fields of an attrs class are not attributes of the class.
        fields = attrs.fields_dict(found) if isinstance(found, type) and attrs.has(found) else {}
        found = getattr(found, name, fields.get(name))
    return found


def unsupported_error(feature: str, *paths: str) -> RuntimeError | None:
    """Return the error for a `feature` that needs all of `paths`, or None if the installed Trio has them."""
    missing = next((path for path in paths if find_internal(path) is None), None)
    if missing is None:
        return None
    return RuntimeError(
        f"{feature} does not support Trio {trio.__version__}, which lacks the private name {missing}. Upgrade Tenure,"
        " or install a Trio version that it supports (`pip check` shows the range)."
    )


def require_internals(feature: str, *paths: str) -> None:
    """Raise `RuntimeError` unless the installed Trio has all of `paths`."""
    if (error := unsupported_error(feature, *paths)) is not None:
        raise error
