"""One worker's calls to the job table on PostgreSQL, and how it finds new jobs: by hints, and by polling."""

import json
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from math import inf
from struct import Struct
from typing import Final, NamedTuple, final

import trio

from leases import LeasesError
from leases._sql.postgres._binary import bigint, bigint_array, boolean, bytea_array, double, double_array, text_array
from leases._sql.postgres._pool import MAX_CONNECTIONS, CallKind
from lifecycle._util._logs import get_logger

from .._ends import success_json
from .._values import WORKER_TTL, Beat, ClaimedJob, RateWait, Settlement, State, Survey, WorkerDeclaration
from . import _floors, _worker_routines
from ._control_routines import CANCELLED_CLAIMS
from ._encoding import Reader, failure_json, optional_texts, text, texts, unescape
from ._floors import WHOLE_QUEUE, Floors, Range
from ._hints import JOB_CHANNEL, NO_WINDOW, WINDOW
lazy from ._store import PostgresJobs

BEAT_INTERVAL: Final = 5.0

MIN_POLL: Final = 0.02
MAX_POLL: Final = 0.5
"""The seconds between surveys are a tenth of the time since one found a job without a hint, within these limits."""

_LOCKED_WAIT: Final = 0.005
"""Seconds until the next survey if another worker is promoting the due jobs."""

_BLOCKING_PAUSE: Final = 3
"""A survey that has only blocked jobs is followed by a pause of this many times its duration, because settlements wait
for its lock."""

_FLOORS_PAUSE: Final = 20
"""The same for a survey that leaves floors, because it reads dead index entries."""

_MAX_EXTRA_TIME: Final = 120.0
"""Under an open snapshot, a call without floors reads every dead index entry, and would come to time out forever. So
each call gets twice the seconds of the last full survey or failed join beyond the timeout, up to this limit."""

_SURVEY: Final = Struct("!ddqqdd?")  # the time, the next due time, promoted jobs, dead entries, the results of `ADMIT`
_HEAD: Final = Struct("!hhd")  # state, rank, at
_TIME: Final = Struct("!d")
_RANGE: Final = Struct("!i??")  # jobs, whether room is left, whether the queue has a limit
_PACE: Final = Struct("!?dq")  # whether the rate limit is used up, and the fields of a `RateWait`
_HOLDER: Final = Struct("!hd")  # state, at
_CLAIM: Final = Struct("!hddiii?ii")  # rank, at, scheduled_at, runs, failures, crashes, holds, two sizes

type _Heads = dict[str, tuple[int, float]]
"""The rank and the time of each queue's first job."""

_log = get_logger("tenure.app")


class _Scan(NamedTuple):
    """A request for up to `room` jobs of one queue and state, from these ranges of its index."""

    queue: str
    state: State
    room: int
    ranges: Sequence[Range]


class _LastSurvey(NamedTuple):
    began: float
    server_time: float
    ready: Collection[str]


@final
class PostgresWorker:
    """A `WorkerSession`. See that protocol for its methods."""

    def __init__(self, jobs: PostgresJobs, worker: WorkerDeclaration) -> None:
        self.beat_interval: float = BEAT_INTERVAL
        self.rate_waits: dict[str, RateWait] = {}
        self._jobs = jobs
        self._worker = worker
        self._id = bigint(worker.id)
        self._queues = {jobs.hints.word(queue): queue for queue in worker.queues}
        self._served = frozenset(worker.queues)
        self._has_warned = False
        self._limits = json.dumps({text(queue).decode(): limit for queue, limit in worker.limits.items()}).encode()
        self._has_limits = any(worker.limits.values())
        self._beat_at: float | None = None
        self._limited_claims: dict[str, str] = {}  # the queues of the claims that count toward a limit, by id
        self._survey_time = self._join_time = 0.0

        # Where scans begin.
        self._floors: Floors | None = None
        self._discarded_floors: Floors | None = None  # Their ranges of ranks are used again.
        self._discard_count = 0
        self._old_places: dict[str, float] = {}  # by queue, the lowest time of a job that has got its lock key
        self._looked_ahead_to = -inf  # `looked` in `ADMIT`

        # When to look for jobs. A queue of None stands for a survey.
        self._on_hint: Callable[[str | None], None] | None = None
        self._second_looks: dict[str | None, float] = {}  # in the order of their times
        self._has_second_look = trio.Event()
        self._hinted_at: dict[str | None, float] = {}
        self._found_unhinted_at = -inf
        self._last_survey = _LastSurvey(inf, inf, self._served)

    async def _write(self, operation: str, sql: str, *arguments: bytes | None, kind: CallKind = "ordinary") -> Reader:
        extra_time = min(2 * max(self._survey_time, self._join_time), _MAX_EXTRA_TIME)
        return await self._jobs.write(operation, sql, *arguments, kind=kind, extra_time=extra_time)

    async def join(self, epoch: int, claims: Mapping[str, int]) -> Collection[str]:
        worker, began = self._worker, trio.current_time()
        arguments = (
            *(self._id, bigint(epoch), json.dumps(worker.name).encode(), texts(worker.queues), bigint(worker.threads)),
            *(texts(claims), bigint_array(claims.values())),
            *(double(WORKER_TTL), bigint(MAX_CONNECTIONS + 1), self._limits),
        )
        try:
            reply = await self._write("join", _worker_routines.JOIN, *arguments)
        except LeasesError:
            self._join_time = trio.current_time() - began
            raise
        self._join_time = 0.0
        returned, needed, allowed = reply.number(), reply.number(), reply.number()
        if needed > allowed and self._jobs.pool.is_direct and not self._has_warned:
            self._has_warned = True
            message = (
                "The workers on %s could need %d connections, but max_connections is %d. Each has %d of its own, and "
                "each of its threads may open one. Lower `threads`, raise max_connections, or use PgBouncer."
            )
            _log.warning(message, self._jobs.uid, needed, allowed, MAX_CONNECTIONS + 1)
        self._discard_floors()  # A claim whose outcome is unknown may have hidden jobs, and then rolled back.
        lost = reply.rest(Reader.text)
        self._limited_claims = {
            id: queue for id, queue in self._limited_claims.items() if id in claims and id not in lost
        }
        if returned:
            await self._jobs.announce_rescan()
        return lost

    async def exchange(
        self, epoch: int, settlements: Sequence[Settlement], wanted: Sequence[tuple[str, int]], suspect: str | None
    ) -> list[ClaimedJob] | None:
        successes, others = _split_plain_successes(settlements)
        waiting = [one for one in others if one.outcome in ("waiting", "crashed")]
        has_returned = any(map(_returns_to_old_place, waiting))
        if has_returned:  # Its place may be below a floor, where no claim would find it.
            self._discard_floors()
        floors = self._floors  # A survey or a hint may replace them during the call.
        if self._old_places:
            self._lower_floors([queue for queue, _ in wanted])
        scans = _plan_scans(wanted, suspect, floors)

        reply = await self._write(
            "exchange",
            _worker_routines.EXCHANGE,
            self._id,
            bigint(epoch),
            *_success_arguments(successes),
            *_other_arguments(others),
            *self._scan_arguments(scans),
        )
        if not reply:  # This worker is fenced.
            return None

        is_cut_short = len(reply) >= _worker_routines.MAX_CLAIM_BYTES
        freed = self._free_places(settlements)
        # A reply that is cut short leaves jobs behind although a scan has room, so no floor may move past them.
        jobs = self._read_jobs(reply, scans, None if is_cut_short else floors)
        has_new_holders = bool(reply)  # The rest of the reply lists the jobs that have got a lock key.
        if is_cut_short:
            self._hint(None)
        if has_returned:
            await self._jobs.announce_rescan()
        elif waiting or freed or has_new_holders:
            await self._jobs.announce(self._hint_words(reply, jobs, freed, needs_survey=bool(waiting)))
        return jobs

    def _scan_arguments(self, scans: Sequence[_Scan]) -> Sequence[bytes | None]:
        """Encode the last eight arguments of `EXCHANGE`, which have one element for each range."""
        queues: list[str] = []
        states: list[int] = []
        rooms: list[int] = []
        ranges: list[Range] = []
        for scan in scans:
            for index, one in enumerate(scan.ranges):
                queues.append(scan.queue)
                states.append(scan.state)
                rooms.append(scan.room if index == 0 else 0)  # With 0, a range uses the room that the last has left.
                ranges.append(one)
        limits = None
        if self._has_limits:
            limits = bigint_array([self._worker.limits.get(queue) or 0 for queue in queues])
        lows, highs, floors = _range_columns(ranges)
        gaps = double_array([self._worker.gaps.get(queue) for queue in queues]) if self._worker.gaps else None
        return texts(queues), bigint_array(states), bigint_array(rooms), limits, lows, highs, floors, gaps

    def _free_places(self, settlements: Sequence[Settlement]) -> list[str]:
        """Forget the settled claims that counted toward a limit, and return the queue of each."""
        if not self._limited_claims:
            return []
        return [self._limited_claims.pop(one.id) for one in settlements if one.id in self._limited_claims]

    def _read_jobs(self, reply: Reader, scans: Sequence[_Scan], floors: Floors | None) -> list[ClaimedJob]:
        """Read the jobs and the `rate_waits` of an exchange, and advance `floors` as far as each scan has come."""
        [now] = reply.fields(_TIME)
        jobs: list[ClaimedJob] = []
        self.rate_waits = {}
        for scan in scans:
            found, has_room, has_limit = _read_claims(reply, scan.queue, len(scan.ranges))
            jobs += [job for _, _, job in found]
            if scan.queue in self._worker.gaps:
                is_used_up, seconds, rivals = reply.fields(_PACE)
                if is_used_up:
                    self.rate_waits[scan.queue] = RateWait(seconds, rivals)
            if has_limit:
                self._limited_claims.update((job.id, scan.queue) for _, _, job in found)
            if floors is None or scan.state != State.READY:
                continue
            if has_room:  # The scan has reached the end of the queue.
                floors.advance(scan.queue, None, now)
            elif found:  # A queue that is paused or at its limit has neither room nor jobs, and was not scanned.
                rank, at, _ = found[-1]
                floors.advance(scan.queue, (rank, at), now)
        return jobs

    def _hint_words(
        self, holders: Reader, claimed: list[ClaimedJob], freed: list[str], *, needs_survey: bool
    ) -> list[bytes]:
        """Return the hint for the lock keys and the places that an exchange has freed and has not used itself."""
        ids, times = {job.id for job in claimed}, dict[str, float]()
        while holders:
            (state, at), job_id, queue = holders.fields(_HOLDER), holders.text(), holders.text()
            if job_id not in ids:
                times[queue] = min(at, times.get(queue, inf))
                needs_survey |= state == State.SUSPECT
        words = self._jobs.hints.old_places(times)
        has_unused_place = bool(freed and Counter(freed) - Counter(job.queue for job in claimed))
        if needs_survey or has_unused_place:
            words.append(self._jobs.hints.survey)
        return words

    def _lower_floors(self, queues: Sequence[str]) -> None:
        for queue in self._old_places.keys() & queues:
            if self._floors is not None:
                self._floors.lower(queue, self._old_places[queue])
            if queue not in self._second_looks:  # Until then, the hint also stands for later jobs.
                del self._old_places[queue]

    async def survey(self) -> Survey:
        began, discard_count, earlier = trio.current_time(), self._discard_count, self._floors
        floors = None if earlier is None or began >= earlier.expires else earlier.lowered()
        arguments = self._survey_arguments(earlier, floors)
        try:
            reply = await self._write("survey", _worker_routines.SURVEY, double(self._looked_ahead_to), *arguments)
        finally:
            if floors is None:  # a full survey
                self._survey_time = trio.current_time() - began
        now, due, promoted, dead, incoming, looked, is_urgent = reply.fields(_SURVEY)
        ready, suspect = _read_heads(reply)
        ended, has_incoming = trio.current_time(), incoming < inf
        self._looked_ahead_to = looked if has_incoming else -inf

        if floors is None and dead >= _floors.MIN_DEAD_ENTRIES:
            floors = Floors(ended + min(dead * _floors.AGE_PER_DEAD_ENTRY, _floors.MAX_AGE))
            if (previous := earlier or self._discarded_floors) is not None:
                floors.keep_ranks(previous)
        if floors is not None:
            floors.since = min(now - _floors.LOOK_BACK, due, incoming)
            for queue in self._served:
                floors.advance(queue, ready.get(queue), now)
        if discard_count == self._discard_count:  # Otherwise a job may have returned behind this survey.
            self._floors = floors

        if not promoted and self._has_unhinted_job(ready):
            self._found_unhinted_at = ended
        self._last_survey = _LastSurvey(began, now, ready)
        if has_incoming:
            poll = 0.0 if is_urgent else _BLOCKING_PAUSE * (ended - began)
        else:
            least_poll = MIN_POLL if floors is None else max(MIN_POLL, _FLOORS_PAUSE * (ended - began))
            poll = max((ended - self._found_unhinted_at) / 10, least_poll)
        if due > now:
            until_due = due - now
        else:
            until_due = 0.0 if promoted else _LOCKED_WAIT
        return Survey([*ready], [*suspect], min(poll, MAX_POLL, until_due))

    def _survey_arguments(self, earlier: Floors | None, floors: Floors | None) -> Sequence[bytes | None]:
        """Encode the arguments of `SURVEY` from `since` on. Without floors, it scans from the beginning."""
        if earlier is None or floors is None:
            return double(-inf), None, None, None, None
        scans = [(queue, one) for queue in self._served for one in floors.ranges(queue)]
        return double(earlier.since), texts([queue for queue, _ in scans]), *_range_columns([one for _, one in scans])

    def _has_unhinted_job(self, ready: _Heads) -> bool:
        """Return whether a queue's first job is new since the last survey, although no hint has announced one."""
        last = self._last_survey
        recently = last.began - 2 * WINDOW
        if self._hinted_at.get(None, -inf) >= recently:
            return False
        new = (queue for queue, (_, at) in ready.items() if queue not in last.ready or at > last.server_time)
        return any(queue in self._served and self._hinted_at.get(queue, -inf) < recently for queue in new)

    async def cancelled(self, ids: Sequence[str]) -> Collection[str]:
        return (await self._jobs.read("survey", CANCELLED_CLAIMS, texts(ids), kind="ordinary")).rest(Reader.text)

    async def listen(self, on_hint: Callable[[str | None], None], claim_any: Callable[[], None] | None = None) -> None:
        listener = self._jobs.pool.listener
        self._on_hint = on_hint
        try:
            with listener.subscribe(JOB_CHANNEL, self._on_notification):
                async with trio.open_nursery() as nursery:
                    if self._jobs.can_listen:
                        nursery.start_soon(listener.run)
                    await self._look_again(on_hint)
        finally:
            self._on_hint = None

    async def _look_again(self, on_hint: Callable[[str | None], None]) -> None:
        looks = self._second_looks
        while True:
            if not looks:
                self._has_second_look = trio.Event()
                await self._has_second_look.wait()
            queue, due = next(iter(looks.items()))
            if due > trio.current_time():
                await trio.sleep_until(due)
            else:
                del looks[queue]
                on_hint(queue)

    def _on_notification(self, payload: bytes) -> None:
        """An empty payload means that any hint may have been lost."""
        hints = self._jobs.hints
        for item in payload.split() or [hints.rescan]:
            word, _, at = item.partition(b"@")
            if word == hints.rescan:
                self._discard_floors()
                self._hint(None)
            elif word in self._queues or word == hints.survey:
                queue = self._queues.get(word)
                if queue is not None and at.isdigit():
                    self._old_places[queue] = min(float(at), self._old_places.get(queue, inf))
                if at != NO_WINDOW:
                    self._second_looks.pop(queue, None)
                    self._second_looks[queue] = trio.current_time() + WINDOW
                    self._has_second_look.set()
                self._hint(queue)

    def _hint(self, queue: str | None) -> None:
        self._hinted_at[queue] = trio.current_time()
        if self._on_hint is not None:
            self._on_hint(queue)

    def _discard_floors(self) -> None:
        self._discarded_floors, self._floors = self._floors or self._discarded_floors, None
        self._discard_count += 1

    async def beat(self, finished: Mapping[str, int], *, had_error: bool) -> Beat:
        max_gap, elapsed = 2 * self.beat_interval, 0.0
        if self._beat_at is not None:
            elapsed, self._beat_at = trio.current_time() - self._beat_at, None  # A call that fails may commit.
        arguments = self._id, boolean(had_error or elapsed > max_gap), *map(double, (max_gap, WORKER_TTL, elapsed))
        reply = await self._write(
            "beat", _worker_routines.BEAT, *arguments, self._limits, *_counts(finished), kind="renewal"
        )
        self._beat_at = trio.current_time()
        beat, has_changed_a_limit = Beat(bool(reply.number()), reply.number()), reply.number()
        if beat.rescued:
            self._discard_floors()
        if beat.rescued or has_changed_a_limit:
            await self._jobs.announce_rescan("renewal")
        return beat

    async def leave(self, finished: Mapping[str, int]) -> None:
        if (await self._write("leave", _worker_routines.LEAVE, self._id, *_counts(finished))).number():
            await self._jobs.announce_rescan()


def _split_plain_successes(settlements: Sequence[Settlement]) -> tuple[list[Settlement], list[Settlement]]:
    """Return the successes whose rows are not kept, which `EXCHANGE` settles together, and all other settlements."""
    successes: list[Settlement] = []
    others: list[Settlement] = []
    for one in settlements:
        if one.outcome == "succeeded" and one.keep is None:
            successes.append(one)
        else:
            others.append(one)
    return successes, others


def _returns_to_old_place(waiting: Settlement) -> bool:
    """Return whether a job that waits again keeps its due time. This must agree with `is_returned` in `EXCHANGE`."""
    return not (waiting.delay > 0 or _failure(waiting))


def _plan_scans(wanted: Sequence[tuple[str, int]], suspect: str | None, floors: Floors | None) -> list[_Scan]:
    scans: list[_Scan] = []
    for queue, room in wanted:
        if room > 0:  # To the routine, a room of 0 would continue the scan before.
            ranges = WHOLE_QUEUE if floors is None else floors.ranges(queue)
            scans.append(_Scan(queue, State.READY, room, ranges))
    if suspect is not None:
        scans.append(_Scan(suspect, State.SUSPECT, 1, WHOLE_QUEUE))
    return scans


def _success_arguments(successes: Sequence[Settlement]) -> Sequence[bytes | None]:
    """Encode the arguments `ids`, `tokens` and `successes` of `EXCHANGE`."""
    if not successes:
        return None, None, None
    ids, tokens = _ids_and_tokens(successes)
    results = None
    if any(one.result for one in successes):
        results = text_array([success_json(one.result) for one in successes])
    return ids, tokens, results


def _other_arguments(others: Sequence[Settlement]) -> Sequence[bytes | None]:
    """Encode the eight arguments `other_*` of `EXCHANGE`."""
    if not others:
        return (None,) * 8
    ids, tokens = _ids_and_tokens(others)
    delays = double_array([None if one.outcome in ("failed", "succeeded") else max(one.delay, 0.0) for one in others])
    failures = text_array([_failure(one) for one in others])
    results = bytea_array([one.result or None for one in others])
    keeps = double_array([one.keep for one in others])
    keys = optional_texts([one.unique_key for one in others])
    refunds = double_array([one.refund or None for one in others]) if any(one.refund for one in others) else None
    return ids, tokens, delays, failures, results, keeps, keys, refunds


def _ids_and_tokens(settlements: Sequence[Settlement]) -> tuple[bytes, bytes]:
    """Encode what identifies each claim. Its token is `runs`, which every claim of the job raises."""
    return texts([one.id for one in settlements]), bigint_array([one.runs for one in settlements])


def _failure(settlement: Settlement) -> str:
    if settlement.outcome == "crashed":
        return _worker_routines.CRASH
    return "" if settlement.failure is None else failure_json(settlement.failure)


def _range_columns(ranges: Sequence[Range]) -> list[bytes]:
    return [
        bigint_array([low for low, _, _ in ranges]),
        bigint_array([high for _, high, _ in ranges]),
        double_array([floor for _, _, floor in ranges]),
    ]


def _read_heads(reply: Reader) -> tuple[_Heads, _Heads]:
    """Return the first ready jobs and the first suspect jobs, which end the reply to a survey."""
    heads: dict[int, _Heads] = {State.READY: {}, State.SUSPECT: {}}
    while reply:
        state, rank, at = reply.fields(_HEAD)
        heads[state][reply.text()] = rank, at
    return heads[State.READY], heads[State.SUSPECT]


def _read_claims(reply: Reader, queue: str, ranges: int) -> tuple[list[tuple[int, float, ClaimedJob]], bool, bool]:
    """Return the jobs of one claim in order, with their ranks and times, and the two flags of `_RANGE`."""
    found: list[tuple[int, float, ClaimedJob]] = []
    has_room = has_limit = False
    for _ in range(ranges):
        count, has_room, has_limit = reply.fields(_RANGE)
        for _ in range(count):
            rank, at, scheduled_at, runs, failures, crashes, holds, names_size, size = reply.fields(_CLAIM)
            names = reply.take(names_size)  # Escaped text has no line break, and seldom an escape.
            job_id, module, headers, entity, key = (
                map(unescape, names.split(b"\n")) if b"\\" in names else names.decode().split("\n")
            )
            job = ClaimedJob(
                id=job_id,
                queue=queue,
                runs=runs,
                failures=failures,
                crashes=crashes,
                scheduled_at=scheduled_at,
                arguments=reply.take(size),
                module=module,
                headers=headers,
                has_lock=holds,
                entity=entity,
                unique_key=key,
            )
            found.append((rank, at, job))
    found.sort(key=lambda claim: (claim[0], claim[1], claim[2].id))
    return found, has_room, has_limit


def _counts(finished: Mapping[str, int]) -> tuple[bytes, bytes]:
    queues = sorted([queue for queue, count in finished.items() if count], key=text)
    return texts(queues), bigint_array([finished[queue] for queue in queues])
