"""Crash consistency testing: record file operations, then check recovery from every possible power loss."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, Literal, cast, final

import attrs

from actors import InvalidSetting
from actors.testing._errors import PowerCutFailed
from lifecycle._util._callables import check_synchronous
lazy from lifecycle import FileLayer

from ._crash_states import Acknowledged, Begun, Called, CutState, CutStates, Event
from ._disk import Disk
from ._memory_files import Change, MemoryFiles

type CutRule[T] = Literal["latest", "log"] | Callable[[CutState, T], object]
"""The rule for a correct recovery: *latest*, *log* or a predicate. See `PowerCut.check`."""

_DATA: Final = Path("/data")


@final
@attrs.frozen
class CutReport:
    """The coverage of a `PowerCut.check`."""

    states: int
    """The number of distinct crash states that were checked."""
    total: int
    """The number of possible states, including duplicates. For very large counts, an upper bound."""
    exhaustive: bool
    """Whether all states were checked, as opposed to a sample chosen by `seed`."""
    seed: int

    def __str__(self) -> str:
        if self.exhaustive:
            return f"checked all {self.states} distinct crash states"
        return f"checked {self.states} of at most {self.total} crash states, sampled with seed {self.seed}"


@final
class PowerCut:
    """A power loss simulator for testing crash consistency.

    Pass `layer()` to the code under test. Call `begin(value)` before a value is written, and `acknowledge(value)` once
    the code reports it durable. `check` then runs recovery on the states that a power loss at any point could leave:

    - Any subset of a file's unsynced writes may survive. Each block of `block` bytes holds any version since the last
      sync, and one block may be torn. The size and mode may have any value since that sync. If the size survives
      without the data, the gap reads as zeros.
    - Any subset of a directory's unsynced creates, renames and removes may survive. A rename is atomic, and is durable
      once both directories are synced. Changes to the name of one file are not reordered.

    The model covers what POSIX leaves unspecified, which is harsher than real file systems. It does not simulate bad
    sectors, data from other files, or the loss of synced data.

    Initially, only `directory` exists and is durable. Pass `start` to begin from an earlier crash state instead. The
    layer is thread-safe. Raises `InvalidSetting` if `block` is below 1.

    `check` raises `PowerCutFailed` if recovery from any disk state loses an acknowledged value.

    Example::

        from pathlib import Path
        from lifecycle import EnvelopeMissing, persist, read_envelope, seal_envelope

        def recover(layer):
            try:
                return read_envelope(layer, Path("/data/meta")).generation
            except EnvelopeMissing:
                return None

        cut = PowerCut()
        for generation in (1, 2):
            cut.begin(generation)
            persist(cut.layer(), Path("/data/meta"), seal_envelope(generation, b"content"))
            cut.acknowledge(generation)
        assert cut.check(recover).states > 1
    """

    def __init__(self, directory: Path = _DATA, *, block: int = 512, start: CutState | None = None) -> None:
        if block < 1:
            raise InvalidSetting(f"block must be at least 1 byte (got {block})")
        tree = MemoryFiles((), (directory,)) if start is None else start.layer()
        assert isinstance(tree, MemoryFiles)
        self._tree = tree
        self._new_disk = partial(Disk, *tree.nodes(), block)
        self._events: list[Event] = []
        tree.on_change = self._record

    def __repr__(self) -> str:
        return f"<PowerCut, {len(self._events)} events>"

    def layer(self) -> FileLayer:
        """Return the in-memory layer that records operations. Every call returns the same object."""
        return self._tree

    def _record(self, change: Change, call: str) -> None:
        self._events.append(Called(change, call))

    def begin(self, value: object) -> None:
        """Record that a write of `value` is starting, so recovery may return it. `acknowledge` implies this call."""
        self._events.append(Begun(value))

    def acknowledge(self, value: object) -> None:
        """Record that `value` is durable, so recovery must return it or a value that replaced it."""
        if not any(isinstance(event, Begun) and event.value == value for event in self._events):
            self.begin(value)
        self._events.append(Acknowledged(value))

    def kill(self) -> None:
        """Simulate process death without power loss: close open files and release locks.

        All written data stays visible through the layer, but unsynced data is still not durable.
        """
        self._tree.kill()

    def states(self, *, seed: int = 0, limit: int = 5000) -> CutStates:
        """Return the possible crash states so far. If there are more than `limit`, sample them with `seed`."""
        if limit < 1:
            raise InvalidSetting(f"limit must be at least 1 (got {limit})")
        return CutStates(self._new_disk, self._events, seed, limit)

    def check[T](
        self,
        recover: Callable[[FileLayer], T],
        rule: CutRule[T] = "latest",
        *,
        seed: int = 0,
        limit: int = 5000,
        again: int = 0,
    ) -> CutReport:
        """Call `recover(layer)` on each crash state, check its result against `rule`, and return the coverage.

        - *latest*, for a single replaced value: the result must be the last acknowledged value (None if there is none)
          or one begun later.
        - *log*, for appended values: the result must be a list or tuple that is a prefix of the begun values and
          includes all acknowledged ones.
        - A function: `rule(state, result)` must be truthy.

        See `states` for `seed` and `limit`. If `again` is nonzero, power is also cut during each recovery, and up to
        `again` of those states are checked. Once a recovery has returned a result, later ones must return the same.

        Raises `PowerCutFailed` if a result breaks the rule or `recover` raises.
        """
        check_synchronous(recover, "recover")
        check_synchronous(rule, "rule")
        states = self.states(seed=seed, limit=limit)
        number = 0
        for state in states:
            found = _recover(recover, state, state, rule, ())
            number += 1
            if again:
                number += _check_second_cut(recover, state, rule, found, seed, again)
        return CutReport(number, states.total, states.exhaustive, seed)


def _recover[T](
    recover: Callable[[FileLayer], T], state: CutState, base: CutState, rule: CutRule[T], settled: tuple[T, ...]
) -> T:
    """Recover from `state`, and check the result against the values acknowledged in `base`, the first crash."""
    try:
        found = recover(state.layer())
    except Exception as error:
        raise PowerCutFailed(_describe(base, state), f"recovery raised {error!r}") from error
    problem = _rule_violation(base, found, rule)
    if problem is None and settled and found != settled[0]:
        problem = f"recovery found {found!r}, but found {settled[0]!r} before the second power cut"
    if problem is not None:
        raise PowerCutFailed(_describe(base, state), problem)
    return found


def _check_second_cut[T](
    recover: Callable[[FileLayer], T], base: CutState, rule: CutRule[T], found: T, seed: int, limit: int
) -> int:
    second = PowerCut(start=base)
    settled = recover(second.layer())
    if settled != found:
        raise PowerCutFailed(
            _describe(base, base),
            f"recovery is nondeterministic: it found {found!r}, then {settled!r} in the same files",
        )
    second.acknowledge(settled)
    number = 0
    for state in second.states(seed=seed, limit=limit):
        _recover(recover, state, base, rule, (settled,) if state.acknowledged else ())
        number += 1
    return number


def _rule_violation[T](state: CutState, found: T, rule: CutRule[T]) -> str | None:
    if rule == "latest":
        return None if found in state.possible else f"recovery found {found!r}, expected one of {state.possible!r}"
    if rule == "log":
        return _log_violation(state, found)
    return None if rule(state, found) else f"recovery found {found!r}, which breaks the rule"


def _log_violation(state: CutState, found: object) -> str | None:
    if isinstance(found, (list, tuple)):
        values = tuple(cast("Sequence[object]", found))
        if values == state.begun[: len(values)] and all(value in values for value in state.acknowledged):
            return None
    return (
        f"recovery found {found!r}, expected a prefix of {state.begun!r} that includes the acknowledged "
        f"values {state.acknowledged!r}"
    )


def _describe(base: CutState, state: CutState) -> tuple[str, ...]:
    lines = _lines(base)
    return lines if state is base else (*lines, "second power cut, during recovery:", *_lines(state))


def _lines(state: CutState) -> tuple[str, ...]:
    moment = f"state {state.number}: power cut after call {state.after} ({state.call or 'no calls yet'})"
    return (moment, *(f"  lost: {what}" for what in state.lost))
