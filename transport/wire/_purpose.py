"""Tell the checks why a value is being serialized. They run deep inside cached hooks, so this is a context variable."""

from contextvars import ContextVar
from typing import Final, Literal

Purpose = Literal["send", "save", "load"]
"""Why a value is serialized:

* `send`: It is a message, an argument or a result.
* `save`: It is a state, which the code that has built it will get back. So it must not lose a `Counter` either.
* `load`: It has just been loaded, and is compared with the stored data. Refusing it would protect nothing.
"""

purpose: Final = ContextVar[Purpose]("tenure_purpose", default="send")
