"""Name the actor of a key after its label."""

import logging
from collections.abc import Callable
from itertools import count
from typing import Any, Final, final
from urllib.parse import quote

from lifecycle._util._callables import refuse_coroutine
from lifecycle._util._error_observers import report_caught
from lifecycle._util._tracebacks import application_line
lazy from actors._model.core._cell import Cell

MAX_STEM: Final = 60
MAX_LABEL: Final = 100
"""In characters, after escaping. Both and the number must fit in `MAX_NAME_LENGTH`."""

_RESERVED: Final = frozenset("/#% ")
"""The path separator, the sign of the number, that of an escape, and what ends a path in a line of the log."""


@final
class LabeledNames:
    """Names such as `Device:sn-7#12` for the children of `parent`. The number keeps equal labels apart."""

    def __init__(self, parent: Cell, stem: str, label: Callable[[Any], object]) -> None:
        self._parent = parent
        self._stem = _escaped(stem, MAX_STEM)
        self._label = label
        self._numbers = count(1)
        self._has_warned = False

    def name_for(self, key: object) -> str:
        """Return a new name. If the label fails, it has only the number, because the key's sender is not at fault."""
        number = next(self._numbers)
        try:
            label = self._label(key)
            refuse_coroutine(label, self._label, "label")
            return f"{self._stem}:{_escaped(str(label), MAX_LABEL)}#{number}"
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # noqa: ASYNC103 (nothing is awaited)
            self._report(error)
        return f"{self._stem}-{number}"

    def _report(self, error: BaseException) -> None:
        parent = self._parent
        report_caught(error, f"the label function of {parent.path}", parent.system)
        if not self._has_warned:
            self._has_warned = True
            # The error's text and traceback are left out, because they often quote the key that a label is to hide.
            line = application_line(error)
            text = "shows only the number of a key, because its label function raised %s%s. This is logged once."
            parent.system.log_(parent, logging.WARNING, text, type(error).__qualname__, f" at {line}" if line else "")


def _escaped(text: str, limit: int) -> str:
    """Percent-encode reserved and unprintable characters. A result above `limit` is cut, and ends with `...`."""
    parts = [
        char if char.isprintable() and char not in _RESERVED else quote(char, safe="", errors="surrogatepass")
        for char in text[: limit + 1]
    ]
    length = sum(map(len, parts))
    if length > limit:
        while length > limit - len("..."):
            length -= len(parts.pop())
        parts.append("...")
    return "".join(parts)
