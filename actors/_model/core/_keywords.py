"""The error for a keyword argument that `spawn`, `supervise`, `pool` or `Child` does not take."""

from collections.abc import Collection
from typing import Final

from lifecycle._util._callables import name_of, signature_of

_CHILD: Final = "supervise(one_for_one(), Child({body}, {option}=...))"
_STRATEGY: Final = "a strategy, which supervise() and pool(strategy=...) take: one_for_one({option}=...)"
_IN_PROCESS: Final = "an actor in a child process: in_process({body}, {option}=...)"
_PLACES: Final = {
    "needs": "the call that starts the child: supervise(strategy, Child({body}), needs=...)",
    "size": "a pool: pool({body}, size=...)",
    "strategy": "pool(). supervise() takes it by position: supervise(strategy, Child({body}))",
    **dict.fromkeys(("restart", "shutdown", "mailbox", "inline"), f"a supervised child: {_CHILD}"),
    **dict.fromkeys(("max_restarts", "within", "backoff", "on"), _STRATEGY),
    **dict.fromkeys(("ahead", "overrun"), _IN_PROCESS),
}
"""Where each option of the calls that start actors belongs."""


def keyword_error(caller: str, body: object, keywords: Collection[str]) -> TypeError:
    """Return the error for keyword arguments of `caller`, which belong to a related call or to the actor `body`.

    `body` is None for a call that starts several actors.
    """
    option, shown = next(iter(keywords)), "body" if body is None else name_of(body)
    problem = f"{caller}() got an unexpected keyword argument {option!r}."
    if option in _PLACES and not _has_parameter(body, option):
        return TypeError(f"{problem} It belongs to {_PLACES[option].format(body=shown, option=option)}.")
    advice = f"Pass the actor's arguments by position, or use functools.partial({shown}, {option}=...)."
    return TypeError(f"{problem} {advice}")


def _has_parameter(body: object, name: str) -> bool:
    return callable(body) and name in signature_of(body).parameters
