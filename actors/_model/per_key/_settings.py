"""The checked arguments of `per_key`."""

from collections.abc import Callable
from datetime import timedelta
from math import inf
from typing import Any, Final, final

import attrs

from actors._errors import InvalidSetting, NotABody
from actors._model.core._actor import is_actor
from actors._model.core._body import body_of, mailbox_of
from actors._model.supervision._child import check_arguments
from actors._model.supervision._policy import Strategy, one_for_one
from actors._supervision._backoff import Backoff
from lifecycle._util._callables import is_async
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._validation import is_integer, is_number
lazy from actors._mailbox._settings import Mailbox

_DEFAULT_STRATEGY: Final = one_for_one(5, within=60, backoff=Backoff(0.1, max=5))
_DEFAULT_POLLER_STRATEGY: Final = attrs.evolve(_DEFAULT_STRATEGY, max_restarts=1_000_000)
"""The limit is out of reach, but finite, so that a drain, which applies the default, counts the earlier restarts."""


@final
class KeySettings:
    """The settings of all actors of one `PerKey`. The constructor raises `InvalidSetting` or `NotABody`."""

    def __init__(
        self,
        body: Callable[..., Any],
        args: tuple[object, ...],
        *,
        mailbox: Mailbox | None,
        inline: bool | None,
        strategy: Strategy | None,
        idle_timeout: float | timedelta | None,
        max_keys: int,
        label: Callable[[Any], object] | None,
    ) -> None:
        if strategy is not None:
            _check_strategy(strategy)
        seconds = to_optional_seconds(idle_timeout)
        if seconds is not None and not (is_number(seconds, allow_inf=True) and seconds > 0):
            raise InvalidSetting(f"idle_timeout must be None or a number of seconds above 0 (got {idle_timeout!r})")
        if not is_integer(max_keys, 1):
            raise InvalidSetting(f"max_keys must be an integer of at least 1 (got {max_keys!r})")
        if label is not None:
            _check_label(label)
        if is_actor(body):
            raise NotABody(repr(body), "a single instance, which all keys would share")
        sample = body_of(body, (None, *args), inline=True)
        if not sample.accepts_arguments():  # Nobody waits for a key's first start, so nobody else would raise this.
            raise InvalidSetting(
                f"per_key() passes a key and {len(args)} more arguments, which {sample.name} cannot take. Give it a"
                " parameter for the key, before the others."
            )

        self.body = body
        self.args = args
        self.body_name: str = sample.name
        self.mailbox: Mailbox = mailbox_of(body, mailbox)
        self.inline = inline
        self.strategy: Strategy = strategy or _DEFAULT_STRATEGY
        self.poller_strategy: Strategy = strategy or _DEFAULT_POLLER_STRATEGY
        """The strategy of a key that no message would start again."""
        self.idle_timeout: float = seconds or inf
        self.max_keys = max_keys
        self.label = label


def _check_strategy(strategy: Strategy) -> None:
    check_arguments(strategy, ())
    if strategy.kind != "one_for_one":
        raise InvalidSetting(f"Keys fail separately, so per_key() requires one_for_one() (got {strategy.kind})")
    if "escalate" in strategy.on.values():
        raise InvalidSetting('Keys fail separately, so per_key() cannot "escalate". Use "restart" or "stop".')


def _check_label(label: object) -> None:
    if not callable(label) or is_async(label):
        raise InvalidSetting(f"label must be a function that is not async, such as str (got {label!r})")
