"""A claim that is held."""

from __future__ import annotations

from typing import TYPE_CHECKING

from leases._store._transaction import Compare

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    import trio

    from ._attempt import Attempt


class HeldClaim:
    """A claim, held for the length of a block. Made by `Claim`.

    What it covers must be safe even if this process sleeps through its loss: put `compare()` into every transaction on
    the store, send `token` along with every effect elsewhere whose receiver can refuse older tokens, and call `check()`
    before effects that nobody can refuse.
    """

    def __init__(self, attempt: Attempt, give_up: Callable[[], Awaitable[None]]) -> None:
        self._attempt: Attempt = attempt
        self._give_up: Callable[[], Awaitable[None]] = give_up

    def __repr__(self) -> str:
        return f"<HeldClaim on {self.name!r} with token {self.token}>"

    @property
    def name(self) -> str:
        """The name of the claim."""
        return self._attempt.name

    @property
    def key(self) -> str:
        """The key in the store that stands for this holder."""
        return self._attempt.key

    @property
    def token(self) -> int:
        """The fencing token: the revision at which the key was created. Every later holder has a higher one, as long
        as the store keeps its data."""
        return self._attempt.token

    @property
    def lost(self) -> trio.Event:
        """Set when the claim is lost, or may be. The body of the block is cancelled then. After a pause of the whole
        process it may be set late: see `check`."""
        return self._attempt.lost

    def check(self) -> None:
        """Raise ClaimLost if the claim is lost, or if its lease is by the clocks of this moment: also where the process
        was stopped, or the machine suspended, and nothing could be announced. NotHolding after it was given up.

        No checkpoint. It says nothing of the next moment.
        """
        self._attempt.check()

    def remaining(self) -> float:
        """The seconds until the claim is lost if its lease is not renewed; 0 if it is lost, or was given up.

        For what can only look at a clock, such as another thread: until then nobody else has it, if it is not unseated.
        """
        return self._attempt.remaining()

    def compare(self) -> Compare:
        """What a transaction compares, so that it is refused once the claim is lost. It needs no `check`, and no clock:
        the store decides, even if the transaction arrives late."""
        return Compare.created_at(self.key, self.token)

    async def publish(self, value: bytes) -> None:
        """Put another value under the claim's key, for all to see.

        Raises ClaimLost, NotHolding, ValueTooLarge, StoreUnavailable (nothing has changed) and OutcomeUnknown (publish
        again: the later call wins, whenever the earlier one takes effect). Cancelled, it may have taken effect.
        """
        await self._attempt.write(value)

    async def release(self) -> None:
        """Give the claim up before its block ends; the block goes on and covers nothing. May be repeated.

        Like the end of the block, it takes a second at most, is not cancelled, and raises nothing: what it cannot
        delete is named in a warning, and goes with its lease. A checkpoint.
        """
        await self._give_up()
