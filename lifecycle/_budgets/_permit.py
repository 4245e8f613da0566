"""Permits: reservations against a budget."""

from types import TracebackType
from typing import Self, final

import trio

from ._errors import invalid_amount, permit_spent
from ._node import Chain, commit, count_rejection, find_obstacle, free, rejection_error


@final
class Permit:
    """A reservation against a budget and all its ancestors.

    Use it as a context manager, or call `release`. Releasing it again has no effect.

    Use it only in the Trio thread. A permit that is garbage collected while held is released and counted in
    `leaked_count`.
    """

    __slots__ = ("bytes_", "chain_", "control_", "count_")

    def __init__(self, chain: Chain, count: int, nbytes: int, control: bool, /) -> None:
        self.chain_: Chain = chain
        self.count_: int = count
        self.bytes_: int = nbytes
        self.control_: bool = control

    def __repr__(self) -> str:
        if not self.chain_:
            return "<Permit, released>"
        share = f"count {self.count_}, {self.bytes_} bytes" + (", control" if self.control_ else "")
        return f"<Permit of {self.chain_[-1].path!r}: {share}>"

    @property
    def held(self) -> bool:
        """Whether the permit still holds its reservation."""
        return bool(self.chain_)

    @property
    def path(self) -> str:
        """The path of the charged budget. Raises `ContractViolation` if the permit is no longer held."""
        return self._held_chain()[-1].path

    @property
    def count(self) -> int:
        """The reserved units, or 0 if the permit is no longer held."""
        return self.count_ if self.chain_ else 0

    @property
    def bytes(self) -> int:
        """The reserved bytes, or 0 if the permit is no longer held."""
        return self.bytes_ if self.chain_ else 0

    @property
    def control(self) -> bool:
        """Whether the permit may use the control reserve."""
        return self.control_

    @trio.lowlevel.enable_ki_protection
    def release(self) -> None:
        """Release the reservation. Idempotent."""
        chain = self.chain_
        if chain:
            self.chain_ = ()
            if self.control_:
                free(chain, self.count_, self.bytes_, True)
                return
            count = self.count_
            nbytes = self.bytes_
            for node in chain:
                node.used -= count
                node.bytes -= nbytes
            if chain[0].tree.busy:
                chain[0].tree.settle(chain)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.release()

    def __del__(self) -> None:
        chain = self.chain_
        if chain:
            # Defer the release: garbage collection can run in any thread, even in the middle of another reservation.
            self.chain_ = ()
            chain[0].tree.report_leak((chain, self.count_, self.bytes_, self.control_))

    @trio.lowlevel.enable_ki_protection
    def resize(self, bytes: int) -> None:
        """Atomically change the reserved size to `bytes`, without using more count or rate tokens.

        Raises `BudgetExhausted`, `BudgetClosed`, or `ContractViolation` for a spent permit or a negative size. On
        failure the permit is unchanged.
        """
        chain = self._held_chain()
        if bytes < 0:
            raise invalid_amount(chain[-1].path)
        more = bytes - self.bytes_
        if more > 0:
            found = find_obstacle(chain, 0, more, self.control_)
            if found is not None:
                count_rejection(chain[-1], found)
                raise rejection_error(chain[-1], found, self.count_, bytes, self.control_)
            commit(chain, 0, more, self.control_)
        elif more < 0:
            free(chain, 0, -more, self.control_)
        self.bytes_ = bytes

    def take_(self) -> None:
        """Transfer ownership of the charge to the caller, leaving the permit spent."""
        self.chain_ = ()

    def _held_chain(self) -> Chain:
        if not self.chain_:
            raise permit_spent()
        return self.chain_
