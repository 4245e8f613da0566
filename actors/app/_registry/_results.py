"""Serialize what a job with `keep_result` returns, as the type of its return annotation."""

from __future__ import annotations

from inspect import isawaitable
from typing import TYPE_CHECKING, Final, final

from actors._errors import DoNotRetry, InvalidSetting
from transport.wire._values import ValueCodec

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

MAX_RESULT_BYTES: Final = 1_000_000


@final
class ResultCodec:
    """The codec of one job's result. The constructor raises `InvalidSetting`."""

    def __init__(self, name: str, annotation: object, max_bytes: int) -> None:
        self._name = name
        prefix = f"Job {name} has keep_result, but its return type"
        try:
            self.codec: ValueCodec = ValueCodec(annotation, max_bytes)
        except ValueError as error:
            raise InvalidSetting(f"{prefix} cannot be serialized: {error}") from None
        if omitted := self.codec.omitted_fields:
            raise InvalidSetting(f"{prefix} would not be stored whole, because {omitted[0]} has init=False")

    def call(self, function: Callable[[], object], keep: Callable[[bytes], None]) -> object:
        """Call the job's function, and pass its serialized result to `keep`. Returns an awaitable if that does."""
        result = function()
        if isawaitable(result):
            return self._await(result, keep)
        keep(self._encode(result))
        return None

    async def _await(self, result: Awaitable[object], keep: Callable[[bytes], None]) -> None:
        keep(self._encode(await result))

    def _encode(self, result: object) -> bytes:
        try:
            return self.codec.encode(result)
        except ValueError as error:
            raise DoNotRetry(f"Job {self._name} returned a result that cannot be stored: {error}") from None
