"""Send the same commands to several servers and compare their replies."""

from collections.abc import Callable, Sequence
from typing import Any

import trio

from ._conversations import OBSERVER, ClientGroup, Connect, Leave, Rest, Say, Step, shorten
from ._differences import alike

GRACE = 5.0
"""The reply timeout in seconds."""

# Every timer lasts one second and starts early in a beat, so at each command it has expired on all servers or on none.
BEAT = 1.5
SHARE = 0.35
MOST_TRIES = 6


class TooSlow(Exception):
    """An inconclusive comparison: the machine stalled, so timers may differ. `difference` is the mismatch."""

    def __init__(self, difference: str | None = None) -> None:
        self.difference = difference


async def converse(oracle: Connect, subjects: Sequence[Connect], script: Sequence[Step], **options: Any) -> None:
    """Run a script on fresh servers, and fail at the first reply that differs from beanstalkd's.

    `figures=False` skips server-wide statistics. `check` is called after each step. Scripts with a `Rest` may raise
    `TooSlow`. Only one client waits at a time, because beanstalkd does not serve waiters in order.
    """
    failure: Exception | None = None
    async with trio.open_nursery() as nursery:
        conversation = _Conversation(
            [ClientGroup(connect, nursery) for connect in (oracle, *subjects)], script, **options
        )
        try:
            await conversation.hold()
        except (AssertionError, TooSlow) as error:
            failure = error  # raised below: the nursery would wrap it
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure


class _Conversation:
    def __init__(
        self,
        talks: Sequence[ClientGroup],
        script: Sequence[Step],
        *,
        figures: bool = True,
        check: Callable[[], None] = lambda: None,
    ) -> None:
        self._talks = talks
        self._script = script
        self._has_figures = figures
        self._check = check
        self._heard: list[Step] = []
        self._is_timed = any(isinstance(step, Rest) for step in script)
        self._beat = trio.current_time()
        self._gives_up_soon = False
        """Whether the waiting client has a one-second timeout."""
        self._has_said_more = False
        """Whether the waiting client has pipelined more commands."""

    async def hold(self) -> None:
        for talk in self._talks:
            await talk.client(OBSERVER)  # it is counted too
        for step in self._script:
            if await self._is_clear(step):
                self._heard.append(step)
                await self._take(step)
        if self._has_figures:
            await self._compare_details()
            if not self._is_timed:
                await self._compare_order()
        for talk in self._talks:
            await talk.aclose()

    async def _is_clear(self, step: Step) -> bool:
        """Return whether the step has only one correct outcome."""
        waiting = self._talks[0].waiting
        if isinstance(step, Rest):
            return not waiting or await self._due() <= 1
        if isinstance(step, Say):
            waits = [command for command in step.commands if _may_wait(command)]
            if step.client in waiting or (waiting and waits):
                return False
            if waits:
                self._gives_up_soon = waits[0] != b"reserve\r\n"
                self._has_said_more = waits[0] != step.commands[-1]
            return True
        # After a disconnect, commands pipelined behind a blocked reserve may or may not run.
        return step.client not in waiting or (
            isinstance(step, Leave) and not step.unfinished and not self._has_said_more
        )

    async def _due(self) -> int:
        """Return what will expire during a `Rest`. The order in which a waiter sees two such events is unspecified."""
        expected = await self._compare_details()
        count = int(self._gives_up_soon)
        for name, figures in expected.items():
            found = dict(line.split(b": ", 1) for line in figures.split(b"\n") if b": " in line)
            if name.startswith("stats-tube"):
                count += found[b"pause"] != b"0"
            else:
                count += found[b"state"] in (b"reserved", b"delayed") and int(found[b"time-left"]) < 100
        return count

    async def _take(self, step: Step) -> None:
        if isinstance(step, Rest):
            self._run_timers()
            self._beat += BEAT
            await trio.sleep_until(self._beat - 0.1)
            for talk in self._talks:
                await talk.remind()
            await trio.sleep_until(self._beat)
        for talk in self._talks:
            await talk.do(step)
        answers = [await talk.answers() for talk in self._talks]
        with trio.move_on_after(GRACE):
            # A waiting client is about to get a reply.
            while any(answer.keys() != answers[0].keys() for answer in answers):
                for talk, answer in zip(self._talks, answers, strict=True):
                    answer |= await talk.answers()
        expected, *others = [talk.plain(answer) for talk, answer in zip(self._talks, answers, strict=True)]
        for number, got in enumerate(others, 1):
            if got.keys() != expected.keys() or not all(_all_alike(expected[who], got[who]) for who in expected):
                self._fail(number, expected, got)
        self._check()
        if self._has_figures:
            await self._compare_figures()

    async def _compare_figures(self) -> None:
        expected, *others = [await talk.figures() for talk in self._talks]
        for number, got in enumerate(others, 1):
            differing = [pair for pair in zip(expected, got, strict=True) if pair[0] != pair[1]]
            if differing:
                self._fail(number, *zip(*differing, strict=True))

    async def _compare_details(self) -> dict[str, bytes]:
        expected, *others = [await talk.details() for talk in self._talks]
        for number, got in enumerate(others, 1):
            if got.keys() != expected.keys():
                self._fail(number, list(expected), list(got))
            for name, figures in expected.items():
                if not alike(figures, got[name]):
                    self._fail(number, figures, got[name])
        return expected

    async def _compare_order(self) -> None:
        expected, *others = [await talk.empty() for talk in self._talks]
        for number, got in enumerate(others, 1):
            if got != expected:
                self._fail(number, expected, got)

    def _run_timers(self, difference: str | None = None) -> None:
        if self._is_timed and trio.current_time() > self._beat + SHARE:
            raise TooSlow(difference)

    def _fail(self, number: int, expected: object, got: object) -> None:
        heard = "\n".join(map(shorten, self._heard))
        difference = f"after\n{heard}\nthe reference says\n{shorten(expected)}\nand subject {number}\n{shorten(got)}"
        self._run_timers(difference)
        raise AssertionError(difference)


def _may_wait(command: bytes) -> bool:
    return command == b"reserve\r\n" or (
        command.startswith(b"reserve-with-timeout ") and command != b"reserve-with-timeout 0\r\n"
    )


def _all_alike(expected: Sequence[bytes], got: Sequence[bytes]) -> bool:
    return len(expected) == len(got) and all(map(alike, expected, got, strict=True))
