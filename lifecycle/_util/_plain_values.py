"""Convert decoded application data for display."""

import base64
from datetime import datetime
from math import isfinite
from typing import Any


def plain(value: Any, *, as_json: bool) -> object:
    """Convert arrays to lists and times to text. With `as_json`, also replace the other values that JSON lacks."""
    cls = value.__class__
    if cls is dict:
        return {str(key) if as_json else key: plain(item, as_json=as_json) for key, item in value.items()}
    if cls in (list, tuple):
        return [plain(item, as_json=as_json) for item in value]
    if hasattr(value, "tolist"):
        return plain(value.tolist(), as_json=as_json)
    if cls is bytes:
        return {"base64": base64.b64encode(value).decode()} if as_json else value
    if value is None or cls in (str, int, bool) or (cls is float and isfinite(value)):
        return value
    return value.isoformat() if cls is datetime else str(value)
