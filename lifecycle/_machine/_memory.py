"""The process memory limit and the part of it given to the root budget."""

from collections.abc import Iterator
from typing import Literal, get_args

import attrs

from lifecycle._errors import ConfigInvalid, OperationalError
from lifecycle._util._validation import integer_errors, is_integer

MemorySource = Literal["configured", "environment", "cgroup_v2", "cgroup_v1", "physical"]
"""The origin of a memory limit: configuration, environment, cgroup v2 or v1, or physical memory."""

MEMORY_SOURCES: tuple[MemorySource, ...] = get_args(MemorySource)


@attrs.frozen
class MemoryLimit:
    """The memory limit of the process, in bytes, and where it was found."""

    bytes: int
    source: MemorySource = "configured"


@attrs.frozen(kw_only=True)
class MemoryPolicy:
    """A rule for sizing the root budget from the process memory limit.

    Create one with `whole`, `explicit` or `fraction`. Each leaves `headroom` bytes for memory that budgets do not
    count, such as the interpreter and allocator overhead. Budgets count reservations only; they do not cap actual
    memory use.

    The constructor does not validate; `Runtime.plan` does, by calling `mistakes`.
    """

    bytes: int | None = None
    numerator: int = 1
    denominator: int = 1
    headroom: int = 0

    @staticmethod
    def whole(*, headroom: int = 0) -> MemoryPolicy:
        """Use the whole limit minus `headroom` bytes."""
        return MemoryPolicy(headroom=headroom)

    @staticmethod
    def explicit(bytes: int, *, headroom: int = 0) -> MemoryPolicy:
        """Use `bytes`, capped at the limit minus `headroom`."""
        return MemoryPolicy(bytes=bytes, headroom=headroom)

    @staticmethod
    def fraction(numerator: int, denominator: int, *, headroom: int = 0) -> MemoryPolicy:
        """Use a fraction of the limit, capped at the limit minus `headroom`."""
        return MemoryPolicy(numerator=numerator, denominator=denominator, headroom=headroom)

    def mistakes(self) -> tuple[str, ...]:
        """Return all validation errors, each naming its field, or an empty tuple if there are none."""
        return tuple(self._validation_errors())

    def _validation_errors(self) -> Iterator[str]:
        if self.bytes is not None:
            yield from integer_errors("bytes", self.bytes, 1)
        yield from _fraction_errors(self.numerator, self.denominator)
        yield from integer_errors("headroom", self.headroom, 0)

    def managed(self, limit: MemoryLimit) -> int:
        """Return the size of the root budget in bytes.

        Raises `OperationalError` if it would be below 1, or `ConfigInvalid` if the policy is invalid.
        """
        mistakes = self.mistakes()
        if mistakes:
            raise ConfigInvalid(mistakes, "memory settings")
        requested = limit.bytes * self.numerator // self.denominator if self.bytes is None else self.bytes
        managed = min(requested, limit.bytes - self.headroom)
        if managed < 1:
            raise OperationalError(
                f"The memory limit of {limit.bytes} bytes ({limit.source}) leaves nothing for budgets with a headroom "
                f"of {self.headroom} bytes. Raise the limit, or use a MemoryPolicy with less headroom or a larger "
                "fraction."
            )
        return managed


def _fraction_errors(numerator: object, denominator: object) -> Iterator[str]:
    if not (is_integer(numerator) and is_integer(denominator)):
        yield "a fraction must be given as two integers, numerator and denominator"
    elif not 0 < numerator <= denominator:
        yield "a fraction must be more than 0 and at most 1"
