"""The handle of an acquired claim."""

from collections.abc import Awaitable, Callable

lazy import trio

from leases._store._transaction import Compare

lazy from ._attempt import Attempt


class HeldClaim:
    """An acquired distributed lock, valid inside the block of a `Claim`, a `Mutex` or `Election.campaign`.

    A paused process can lose the lock without noticing. Include `compare()` in every store transaction, send `token` to
    services that can reject stale tokens, and call `check()` before side effects that cannot be fenced.
    """

    def __init__(self, attempt: Attempt, give_up: Callable[[], Awaitable[None]]) -> None:
        self._attempt: Attempt = attempt
        self._release: Callable[[], Awaitable[None]] = give_up

    def __repr__(self) -> str:
        return f"<HeldClaim on {self.name!r} with token {self.token}>"

    @property
    def name(self) -> str:
        """The name of the claim."""
        return self._attempt.name

    @property
    def key(self) -> str:
        """This holder's key in the store."""
        return self._attempt.key

    @property
    def token(self) -> int:
        """The fencing token: the key's creation revision.

        Later holders have higher tokens unless the store loses data.
        """
        return self._attempt.token

    @property
    def lost(self) -> trio.Event:
        """An event that is set, and the block cancelled, when the claim is or may be lost.

        It can be late if the process was paused; see `check`.
        """
        return self._attempt.lost

    def check(self) -> None:
        """Raise `ClaimLost` if the claim is lost, or `HoldingError` if it was released.

        This reads the clock, so it also detects a lease that expired while the process was paused or the machine
        suspended. The claim can still be lost right after the check. Not a checkpoint.
        """
        self._attempt.check()

    def remaining(self) -> float:
        """Return the seconds until the claim expires without a renewal, or 0 if it is lost or released.

        Use this to give a deadline to code such as a worker thread. No other contender can acquire the claim before
        then, unless this one is unseated.
        """
        return self._attempt.remaining()

    def compare(self) -> Compare:
        """Return a transaction condition that fails once the claim is lost.

        The store evaluates it, so it is safe regardless of clocks and delays.
        """
        return Compare.created_at(self.key, self.token)

    async def publish(self, value: bytes) -> None:
        """Replace the value that other clients see.

        Raises `ClaimLost`, `HoldingError`, `ValueTooLarge`, `StoreUnavailable` (no effect) or `OutcomeUnknown`.
        Retrying is safe: the later call always wins. A cancelled call may have taken effect.
        """
        await self._attempt.write(value)

    async def release(self) -> None:
        """Release the claim early. The rest of the block runs without the lock.

        This is idempotent, shielded from cancellation, and takes at most one second. It raises nothing: a key that
        cannot be deleted is logged and expires with its lease.
        """
        await self._release()
