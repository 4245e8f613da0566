"""File layers that omit a sync, to check that durability tests detect it."""

from typing import Any, cast

from lifecycle import FileLayer


class _SkippingProxy:
    """A proxy for a file layer and its open files that skips selected operations."""

    def __init__(self, inner: Any, *forgotten: str) -> None:
        self._inner = inner
        self._forgotten = forgotten

    def __getattr__(self, name: str) -> Any:
        if name in self._forgotten:
            return lambda *args, **options: None
        found = getattr(self._inner, name)
        if name in ("create", "open"):
            return lambda *args, **options: _SkippingProxy(found(*args, **options), *self._forgotten)
        return found

    def __enter__(self) -> _SkippingProxy:
        return self

    def __exit__(self, *error: object) -> None:
        self._inner.close()


def without(layer: FileLayer, *forgotten: str) -> FileLayer:
    """Wrap the layer so that the given operations are no-ops."""
    return cast("FileLayer", _SkippingProxy(layer, *forgotten))
