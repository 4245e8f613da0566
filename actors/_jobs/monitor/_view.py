"""A stored job as operators see it, and the text by which they find it. Sans-I/O.

Design: A view keeps its arguments and its result serialized until they are read. Counting, acting on and listing jobs
for a client that may not see them then decodes nothing.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final, Literal, NamedTuple, final
from unicodedata import normalize

import attrs

from actors._jobs._info import shown_argument, stored_arguments, stored_id
from actors._jobs.registry._definition import SECRET_RESULT, JobDefinition
from actors._jobs.table._control import UNFINISHED_STATES, JobDetails, JobState
from actors._jobs.table._ends import Recipient
from actors._jobs.table._values import MAX_ATTEMPT_RECORDS, AttemptRecord
from lifecycle._util._plain_values import plain
from lifecycle._util._struct import replace
from lifecycle._util._text import printable
from transport.wire._values import MASK
lazy from actors._jobs.etcd._values import Letter

LISTED_BYTES: Final = 8192
"""A listing reads this much of each job's arguments."""

_LENGTH_BYTES: Final = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2}
"""By the MessagePack type of a binary value or a string."""


class Reason(NamedTuple):
    """The reason that a job is waiting or stuck. `text` has no application data, and `detail` may."""

    code: Literal["paused", "not_served", "outage", "lock", "newer_code", "limit", "isolation", "queued", "no_worker"]
    text: str
    detail: str = ""


@attrs.frozen(repr=False)
class Omitted:
    """Stands for an argument of `size` bytes that was not read, or without a size for all further ones."""

    size: int | None = None

    def __repr__(self) -> str:
        return "..." if self.size is None else f"<{self.size:,} bytes>"


class Call(NamedTuple):
    """A job's displayed call. `task` is the path of a Django task, and an unnamed argument has an empty name."""

    task: str | None
    arguments: Sequence[tuple[str, object]]

    def texts(self, show: Callable[[object], str] = repr) -> list[str]:
        """Return each argument as it would be written in the call."""
        return [f"{name}={show(value)}" if name else show(value) for name, value in self.arguments]


@attrs.frozen(kw_only=True)
class JobView:
    """A job for operators, with plain data and masked secrets. Times are seconds since the epoch."""

    id: str
    name: str
    state: JobState
    enqueued_at: float | None
    attempts: tuple[AttemptRecord, ...]
    failures: int
    """Those since it was enqueued or retried. `attempts` has at most ten, and also earlier ones."""
    source: JobDetails | Letter = attrs.field(repr=False)
    """Its row, or its dead letter in a channel."""
    definition: JobDefinition | None = attrs.field(repr=False)
    time: float | None = None
    """When it is due, has started or has finished, according to its state."""
    scheduled_at: float | None = None
    priority: int = 0
    is_cancelling: bool = False
    lock_key: str = ""
    unique_key: str = ""
    holder: str = ""
    """The id of another job that has its lock key."""
    reason: Reason | None = None

    @staticmethod
    def of_row(details: JobDetails, name: str, definition: JobDefinition | None) -> JobView:
        """Describe a row of the job table, without a `reason`."""
        row, state = details.job, details.state
        time = details.started_at if state == "running" else row.at
        return JobView(
            id=row.id,
            name=name,
            state=state,
            enqueued_at=row.enqueued_at,
            attempts=details.summary().attempts(),
            failures=row.failures,
            source=details,
            definition=definition,
            time=row.scheduled_at if state == "waiting" and details.result else time,
            scheduled_at=row.scheduled_at,
            priority=row.priority,
            is_cancelling=details.is_cancelled and state in UNFINISHED_STATES,
            lock_key=row.lock_key,
            unique_key=row.unique_key,
            holder=details.holder,
        )

    @staticmethod
    def of_letter(letter: Letter, name: str, definition: JobDefinition | None) -> JobView:
        """Describe a failed job in a channel."""
        return JobView(
            id=letter.job_id,
            name=name,
            state="failed",
            enqueued_at=letter.put_at,
            attempts=(AttemptRecord(error=letter.error, location=letter.location),),
            failures=letter.failures,
            source=letter,
            definition=definition,
        )

    def as_dead_letter(self) -> JobView:
        """Return a failed job as a channel would describe it: with one attempt, and with its crashes as failures."""
        if not isinstance(self.source, JobDetails):
            return self
        row, last = self.source.job, self.attempts[-1] if self.attempts else AttemptRecord()
        attempt = replace(last, error=last.error or row.failure_reason)
        return attrs.evolve(self, attempts=(attempt,), failures=row.failed_deliveries)

    def fields(self) -> dict[str, object]:
        """Return its simple values under their names in JSON. Those that do not apply are None."""
        name = {"running": "started_at"}.get(self.state, "due_at" if self.state in UNFINISHED_STATES else "finished_at")
        return {
            "id": self.id,
            "job": self.name,
            **{key: getattr(self, key) for key in ("state", "is_cancelling", "priority", "failures")},
            **{key: getattr(self, key) for key in ("enqueued_at", "scheduled_at")},
            **{key: self.time if key == name else None for key in ("due_at", "started_at", "finished_at")},
            **{key: getattr(self, key) or None for key in ("lock_key", "unique_key", "holder")},
        }

    @property
    def error(self) -> str:
        """The error of its last failed attempt, unless it has succeeded since."""
        errors = [error for each in self.attempts if (error := each.problem)]
        return errors[-1] if errors and self.state != "succeeded" else ""

    @property
    def may_lack_attempts(self) -> bool:
        """Whether it has as many failed attempts as the store keeps, so that earlier ones may be gone."""
        return isinstance(self.source, JobDetails) and len(self.source.job.attempts) >= MAX_ATTEMPT_RECORDS

    @property
    def worker(self) -> str:
        """The process of its last attempt."""
        return self.attempts[-1].worker if self.attempts else ""

    @property
    def entity(self) -> tuple[str, str] | None:
        """The type and key of the entity that receives its `JobEnded`."""
        if isinstance(self.source, JobDetails) and self.source.job.entity:
            with suppress(ValueError):
                _, kind, key = Recipient.decode(self.source.job.entity)
                return kind, key.decode(errors="surrogatepass")
        return None

    @property
    def has_arguments(self) -> bool:
        return self.source.size > 1 if isinstance(self.source, JobDetails) else bool(self.source.payload)

    @property
    def has_result(self) -> bool:
        return self.state == "succeeded" and isinstance(self.source, JobDetails) and bool(self.source.result)

    def arguments(self) -> dict[str, object]:
        """Decode its arguments, as far as they were read."""
        source, codec = self.source, None if self.definition is None else self.definition.arguments
        stored: Any
        if isinstance(source, JobDetails):
            secret, data = source.job.secret, source.job.arguments
            stored = stored_arguments(data) if len(data) == source.size else _leading_arguments(data)
        else:
            secret, stored = source.secret, source.payload
        items = stored.items() if stored.__class__ is dict else ()
        return {name: shown_argument(name, value, secret, codec) if name else value for name, value in items}

    def call(self) -> Call:
        """Decode its arguments, and unwrap those of a web framework's function that has the attribute `shown_call_`."""
        arguments = self.arguments()
        unwrap = self.definition and getattr(self.definition.function, "shown_call_", None)
        return Call(*unwrap(arguments)) if unwrap else Call(None, [*arguments.items()])

    def result(self) -> object:
        """Decode its result. Only the return types of its writer and of this version say whether it is a secret."""
        if not (self.has_result and isinstance(self.source, JobDetails)):
            return None
        result = None if self.definition is None else self.definition.result
        if result is not None and (result.codec.has_secrets or SECRET_RESULT not in self.source.job.secret.split(",")):
            with suppress(ValueError):
                return result.codec.show(self.source.result)
        return MASK


def _leading_arguments(data: bytes) -> dict[str, object]:
    """Like `stored_arguments`, from only the first bytes. What they lack is `Omitted`."""
    found: dict[str, object] = {}
    with suppress(LookupError, UnicodeError):
        count, end = (data[0] & 0x0F, 1) if data[0] < 0x90 else (int.from_bytes(data[1:3]), 3)
        for _ in range(count):
            start, end = _span(data, end)
            name, (start, end) = data[start:end].decode(), _span(data, end)
            found[name] = data[start:end] if end <= len(data) else Omitted(end - start)
        return found
    return found | {"": Omitted()}


def _span(data: bytes, at: int) -> tuple[int, int]:
    """Return the start and end of the content of a string or binary value. Raises `LookupError`."""
    if 0xA0 <= data[at] < 0xC0:
        return at + 1, at + 1 + (data[at] & 0x1F)
    if (start := at + 1 + _LENGTH_BYTES[data[at]]) > len(data):
        raise IndexError(start)
    return start, start + int.from_bytes(data[at + 1 : start])


@final
class Search:
    """Finds the jobs that have each of `texts` as their id, or in their arguments, error, keys or Django task.

    It sees only what an authorized client is shown, so a search cannot confirm a guessed secret. Case, quotes and
    backslashes do not matter, and `:` equals `=`. A number, a dotted name, an address, `name=value` and `name:value` do
    not match a part of a longer one. The constructor raises `ValueError`.
    """

    def __init__(self, texts: Sequence[str]) -> None:
        self._terms = [(stored_id(text), _folded(text).strip(), _pattern(text)) for text in texts]

    def matches(self, job: JobView) -> bool:
        call, (kind, key) = job.call(), job.entity or ("", "")
        # The dashboard shows a value's `repr`, and the command its plain form.
        arguments = (", ".join(call.texts(show)) for show in (repr, _plain_text))
        others = job.error, job.lock_key, job.unique_key, f"{kind} {key}"
        parts = [f"{call.task}({each})" if call.task else each for each in arguments]
        parts += [re.sub(r"\\[nrt]", " ", each) for each in parts]  # Otherwise an escape would join the next word.
        parts += *others, *(printable(each, 10 * len(each)) for each in others)
        text, task = _folded("\n".join(dict.fromkeys(parts))), _folded(call.task or "")
        return all(
            job.id == id or (not _is_other_task(term, task) and pattern.search(text))
            for id, term, pattern in self._terms
        )


def _is_other_task(term: str, task: str) -> bool:
    """Return whether `term` is the path of a task, and `task` has the same one below another package."""
    return term.count(".") > 1 and task.endswith(f".{term}")


def _plain_text(value: object) -> str:
    return repr(plain(value, as_json=False))


def _folded(text: str) -> str:
    return normalize("NFC", text.casefold()).replace("'", "").replace('"', "").replace("\\", "")


def _pattern(text: str) -> re.Pattern[str]:
    if not (folded := _folded(text).strip()):
        raise ValueError(f"the text to search for has only spaces, quotes and backslashes (got {text!r})")
    pattern = " ?[:=] ?".join(map(re.escape, re.split(" ?[:=] ?", folded)))
    start, end = r"(?<!\d)(?<!\d\.)" * folded[0].isdecimal(), r"(?!\.?\d)" * folded[-1].isdecimal()
    if re.fullmatch(r"\w+ ?=.*\w|[^\W\d]\w*(:[-\w]*\w)+", folded):
        start, end = r"(?<!\w)", r"(?![-.@]?\w)"
    elif re.fullmatch(r"[-+.\w]*@[-\w]+(\.[-\w]+)+", folded):  # an email address, or its domain
        start, end = r"(?<![-+.\w])" * (folded[0] != "@"), r"(?![-.]?\w)"
    elif re.fullmatch(r"[^\W\d]\w*(\.\w+)+", folded):  # a dotted name, such as a host or the path of a task
        start, end = r"(?<!\w)", end + r"(?!\w)"
    return re.compile(start + pattern + end)
