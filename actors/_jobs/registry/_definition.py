"""The validated parts of an app: its jobs, schedules, entities and actors.

`ArgumentCodec` serializes a job's arguments, each as the annotated type of its parameter, or as plain data if there is
none. Only the arguments that the caller passed are stored, by name. A worker therefore applies its own defaults, and
needs only the parameters that were set.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import cached_property, partial
from inspect import isawaitable
from types import GenericAlias
from typing import Any, Final, Literal, final

import attrs

from actors._errors import DoNotRetry, InvalidSetting
from actors._jobs._retry import MAX_DELAY
from actors._supervision._backoff import Backoff
from actors._workers._failures import VALID_PAUSE_ON, PauseOn, is_pause_on
from lifecycle._util._annotation_reader import Annotation, explain_failure, read_signature
from lifecycle._util._callables import call_target, wraps_async
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._validation import is_integer, is_number
from transport.wire._values import UnknownFields, ValueCodec, shown_value
lazy from actors import Child
lazy from lifecycle import Cron

from ._hooks import Hooks
from ._origin import origin_of
from ._rate_limit import ACCEPTED_FORMS, start_gap

type Loop = Literal["trio", "asyncio"]

CRON_PREFIX: Final = "cron:"
"""A schedule's queue has other limits than a job's, so a function that changes between the two needs a new one."""

ENTITY_PREFIX: Final = "entity:"
"""Begins the name of the job that carries the requests to an entity type from processes that do not run the app."""

DEFAULT_CAPACITY: Final = 1_000_000
DEFAULT_CONCURRENCY: Final = 8

MAX_ARGUMENT_BYTES: Final = 16_000_000
_NIL: Final = b"\xc0"
_VARIADIC: Final = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)

MAX_RESULT_BYTES: Final = 1_000_000
SECRET_RESULT: Final = "return"
"""Stands for the result among a job's parameters with secrets. No parameter can have this name."""


def check_name(what: str, name: object) -> str:
    """Return `name` if it can be part of store keys, actor paths and command lines. Raises `InvalidSetting`."""
    if not (isinstance(name, str) and re.fullmatch(r"\w[\w.-]*", name) and len(name.encode()) <= 100):
        raise InvalidSetting(
            f"Invalid {what} name {name!r}. Pass a name of up to 100 bytes of letters, digits, '_', '.' and '-'."
        )
    return name


def check_loop(loop: object) -> None:
    """Raise `InvalidSetting` unless `loop` names an event loop."""
    if loop not in ("trio", "asyncio"):
        raise InvalidSetting(f"loop must be 'trio' or 'asyncio' (got {loop!r})")


@attrs.frozen(kw_only=True, eq=False)
class JobDefinition:
    """A job or schedule; see `App.job` and `App.cron`. Raises `InvalidSetting`."""

    name: str
    function: Callable[..., Any]
    retries: int
    timeout: float | None = attrs.field(converter=to_optional_seconds)
    backoff: Backoff
    concurrency: int
    capacity: int = DEFAULT_CAPACITY
    loop: Loop
    cron: Cron | None = None
    catch_up: bool = True
    process: bool = False
    hooks: Hooks = attrs.field(factory=Hooks)
    """Those of its app."""
    global_concurrency: int | None = None
    rate_limit: str | None = None
    pause_on: PauseOn = ()
    keep_result: float | None = attrs.field(default=None, converter=to_optional_seconds)
    is_request: bool = False
    """Whether it is one of those with `ENTITY_PREFIX`, which no app registers."""
    origin: str = attrs.field(init=False)
    result: ResultCodec | None = attrs.field(init=False)
    arguments: ArgumentCodec = attrs.field(init=False)
    is_async: bool = attrs.field(init=False)
    on_failure: Callable[..., object] | None = attrs.field(init=False)
    """The attribute `on_failure_` of a web framework's function. It is called with the arguments of a call that has
    failed permanently, while the error is being handled."""

    def __attrs_post_init__(self) -> None:
        if not self.is_request:
            check_name("job", self.name)
        check_loop(self.loop)
        for setting, least in (("retries", 0), ("concurrency", 1), ("capacity", 1)):
            self._require(is_integer(getattr(self, setting), least, 10**9), setting, f"an integer from {least} to 1e9")
        is_limit = self.global_concurrency is None or is_integer(self.global_concurrency, 1, 10**9)
        self._require(is_limit, "global_concurrency", "an integer from 1 to 1e9, or None")
        self._require(self.rate_limit is None or self.start_gap > 0, "rate_limit", ACCEPTED_FORMS)
        self._require(is_pause_on(self.pause_on), "pause_on", VALID_PAUSE_ON)
        is_timeout = self.timeout is None or (is_number(self.timeout, allow_inf=True) and self.timeout > 0)
        self._require(is_timeout, "timeout", "a positive number of seconds, or None")
        self._require(type(self.backoff) is Backoff, "backoff", "a Backoff, such as Backoff(1.0, max=300)")
        target = call_target(self.function)
        if inspect.isgeneratorfunction(target) or inspect.isasyncgenfunction(target):
            raise InvalidSetting(f"Job {self.name} is a generator function, so it would not run. Remove its `yield`.")
        object.__setattr__(self, "arguments", ArgumentCodec(self.name, self.function))
        object.__setattr__(self, "is_async", wraps_async(self.function))
        object.__setattr__(self, "on_failure", getattr(self.function, "on_failure_", None))
        object.__setattr__(self, "origin", origin_of(self.function, self.name))
        object.__setattr__(self, "result", None if self.keep_result is None else self._result_codec())
        self._require(type(self.process) is bool, "process", "True or False")
        if self.process and self.is_async:
            raise InvalidSetting(
                f"Job {self.name} is async, but process=True needs a plain `def`. Remove the option, or make the job a "
                "`def` that calls asyncio.run(...) or trio.run(...)."
            )
        if self.cron is not None:
            try:
                self.arguments.encode((), {})
            except TypeError:
                advice = "Give each parameter a default; current_job().scheduled_at is the time of the tick."
                raise InvalidSetting(f"Schedule {self.name} is called without arguments. {advice}") from None

    def _result_codec(self) -> ResultCodec:
        is_valid = is_number(self.keep_result, 0, MAX_DELAY) and self.keep_result != 0
        self._require(is_valid, "keep_result", "a positive timedelta or number of seconds, up to 100 years")
        return self._annotated_codec()

    @cached_property
    def secret(self) -> str:
        """The value of `NewJob.secret`, which lets a version with other types mask the same secrets."""
        has_secret_result = self.result is not None and self.result.codec.has_secrets
        return ",".join(filter(None, (self.arguments.secret, SECRET_RESULT * has_secret_result)))

    @cached_property
    def unkept_result(self) -> ResultCodec | None:
        """The codec for the result in a `JobEnded` without `keep_result`, if the return annotation allows one."""
        with suppress(Exception):  # Nothing else needs this annotation, so it may be anything.
            return None if self.returns_none else self._annotated_codec()
        return None

    def _annotated_codec(self) -> ResultCodec:
        annotation = read_signature(self.function).return_annotation
        if annotation is inspect.Signature.empty:
            raise InvalidSetting(f"Job {self.name} has keep_result, so it needs a return annotation, as in `-> str`")
        kind = _evaluate(annotation, f"Invalid result of job {self.name}")
        # The result of a request wraps a reply, which has a limit of its own.
        return ResultCodec(self.name, kind, MAX_ARGUMENT_BYTES if self.is_request else MAX_RESULT_BYTES)

    def require_result(self) -> None:
        """Raise `InvalidSetting` if it discards a value that a caller could want."""
        if self.result is None and not self.returns_none:
            raise InvalidSetting(
                f"Job {self.name} keeps no result. Pass keep_result= to its decorator, or annotate it with `-> None` "
                "to wait only for its end."
            )

    def decode_result(self, id: str, data: bytes) -> Any:
        """Return the value of a call that has succeeded. Raises `LookupError` and `ValueError`."""
        if self.returns_none:
            return None
        if (result := self.result or self.unkept_result) is None or not data:
            raise LookupError(
                f"Job {self.name} {id} has succeeded without a result. Its worker ran code without keep_result, or a "
                "hook suppressed its error."
            )
        try:
            return result.codec.decode(data)
        except ValueError as error:
            raise ValueError(f"The result of job {self.name} {id} does not match its type: {error}") from None

    @cached_property
    def returns_none(self) -> bool:
        """Whether its function is annotated with `-> None`."""
        annotation = read_signature(self.function).return_annotation
        return annotation is not inspect.Signature.empty and annotation.outer_names() in ({"None"}, {"NoneType"})

    def _require(self, is_valid: bool, setting: str, expected: str) -> None:
        if not is_valid:
            raise InvalidSetting(f"{setting} of job {self.name} must be {expected} (got {getattr(self, setting)!r})")

    @property
    def max_running(self) -> int | None:
        """The limit for its attempts over all processes."""
        return self.global_concurrency if self.cron is None else self.concurrency

    @cached_property
    def start_gap(self) -> float:
        """The mean seconds between starts under `rate_limit`, or 0 without one."""
        return start_gap(self.rate_limit) or 0.0

    @cached_property
    def channel(self) -> str:
        """The name of its queue, and of its channel in the cluster that has the app's name."""
        return self.name if self.cron is None else CRON_PREFIX + self.name


@attrs.frozen
class ActorDefinition:
    """An actor; see `App.actor`. `body` is its class or function."""

    body: Callable[..., object]
    child: Child[Any]
    is_singleton: bool


@final
class Registry:
    """Everything that was registered with one app. Jobs and actors are siblings in the tree, so they share names."""

    def __init__(self, name: str) -> None:
        self.name: str = check_name("app", name)
        self.outbox: str = f"{name} jobs"
        """The name of the outbox in which a store or an export may still have jobs of entities."""
        self.topic_outbox: str = f"{name} topics"
        self.topics: list[str] = []
        self.jobs: dict[str, JobDefinition] = {}
        self.actors: dict[str, ActorDefinition] = {}
        self.entities: dict[type[object], Callable[[], Any]] = {}
        self.hooks: Hooks = Hooks()

    def detach(self) -> None:
        """Replace the collections with copies, so that a change does not reach a running app, which iterates them."""
        self.jobs, self.actors, self.entities = {**self.jobs}, {**self.actors}, {**self.entities}
        self.topics, self.hooks.around_run = [*self.topics], [*self.hooks.around_run]

    def served_jobs(self, selected: frozenset[str] | None) -> list[JobDefinition]:
        """Return the jobs of a process that selects these, or all. Unless it selects none, it has the schedules too."""
        return [
            job
            for name, job in self.jobs.items()
            if selected is None or name in selected or (selected and job.cron is not None)
        ]

    def served_actors(self, selected: frozenset[str] | None) -> dict[str, ActorDefinition]:
        """Return the actors of such a process. It has the singletons unless it selects no jobs."""
        return {name: each for name, each in self.actors.items() if selected != frozenset() or not each.is_singleton}

    def capacity(self, queue: str) -> int:
        """Return the capacity of a queue, which an outbox may name although this version of the app lacks its job."""
        job = self.jobs.get(queue.removeprefix(CRON_PREFIX))
        return DEFAULT_CAPACITY if job is None else job.capacity

    def check_unused(self, name: str) -> None:
        """Raise `InvalidSetting` if a job or an actor has this name."""
        if name in self.jobs or name in self.actors:
            other = self.jobs[name].function if name in self.jobs else self.actors[name].body
            raise InvalidSetting(
                f"App {self.name!r} already has {'a job' if name in self.jobs else 'an actor'} named {name!r}, from "
                f"module {getattr(other, '__module__', '?')}. Pass another name= for one of them."
            )


def _evaluate(annotation: Annotation, prefix: str) -> Any:
    """Return the type that an annotation names. Raises `InvalidSetting`, whose text `prefix` begins."""
    try:
        return annotation.evaluate()
    except Exception as error:
        problem = explain_failure(error, "its annotation")
        raise InvalidSetting(f"{prefix}: {problem}. A job's types must be defined before the job.") from None


@final
class ArgumentCodec:
    """The codec of one function's arguments. The constructor raises `InvalidSetting`."""

    max_bytes: Final = MAX_ARGUMENT_BYTES
    """The limit for each argument."""

    def __init__(self, name: str, function: Callable[..., object]) -> None:
        self._name = name
        self._signature = read_signature(function)
        self._codecs = {each.name: self._codec(each) for each in self._signature.parameters.values()}
        self.secret: str = ",".join(name for name, codec in self._codecs.items() if codec.has_secrets)
        """The parameters whose types contain a secret, with commas."""
        self._parameters = tuple(self._signature.parameters.values())
        self._layout: list[tuple[str, object, Any]] = [(one.name, one.kind, one.default) for one in self._parameters]
        self._named = [each.name for each in self._parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
        self._required = {each.name for each in self._parameters if each.default is each.empty}
        self._optional = {each.name for each in self._parameters if each.default is None}
        """These take None whatever their annotation is, as in `user_id: int = None`."""
        self.readers: dict[str, Callable[[bytes], object]] = {
            name: partial(self.decode_argument, name) if name in self._optional else codec.reader
            for name, codec in self._codecs.items()
        }
        """For each parameter, a faster form of `decode_argument`. If one raises any exception, call that method."""
        self._is_plain = all(each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY) for each in self._parameters)

    def _codec(self, parameter: inspect.Parameter) -> ValueCodec:
        prefix = f"Invalid parameter {parameter.name!r} of job {self._name}"
        kind = Any if parameter.annotation is parameter.empty else _evaluate(parameter.annotation, prefix)
        if parameter.kind is parameter.VAR_POSITIONAL:
            kind = GenericAlias(tuple, (kind, ...))
        elif parameter.kind is parameter.VAR_KEYWORD:
            kind = GenericAlias(dict, (str, kind))
        try:
            codec = ValueCodec(kind, MAX_ARGUMENT_BYTES, like_json=True)
        except ValueError as error:
            raise InvalidSetting(f"{prefix}: it cannot be serialized: {error}") from None
        if codec.omitted_fields:
            raise InvalidSetting(f"{prefix}: {codec.omitted_fields[0]} has init=False, so it would not be stored")
        return codec

    def encode(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> dict[str, bytes]:
        """Serialize the arguments of a call. Raises `TypeError`."""
        encoded: dict[str, bytes] = {}
        for name, value in self._bind(args, kwargs):
            try:
                encoded[name] = _NIL if value is None and name in self._optional else self._codecs[name].encode(value)
            except ValueError as error:
                raise TypeError(f"Cannot enqueue {self._name}: invalid argument {name!r}: {error}") from None
        return encoded

    def decode_argument(self, name: str, data: bytes) -> object:
        """Return a stored argument. Raises `KeyError` for an unknown parameter, and otherwise `ValueError`."""
        return None if data == _NIL and name in self._optional else self._codecs[name].decode(data)

    def show(self, name: str, data: bytes) -> object:
        """Return a stored argument as plain data, with its secrets masked. Raises `ValueError`."""
        return self._codecs[name].show(data) if name in self._codecs else shown_value(data)

    def _bind(self, args: tuple[object, ...], kwargs: Mapping[str, object]) -> Iterable[tuple[str, object]]:
        if self._is_plain:  # `Signature.bind` would be a tenth of the cost of an enqueue.
            if not kwargs and len(args) == len(self._named) == len(self._codecs):
                return zip(self._named, args, strict=True)
            arguments = dict(zip(self._named, args, strict=False)) | dict(kwargs)
            if len(arguments) == len(args) + len(kwargs) and self._required <= arguments.keys() <= self._codecs.keys():
                return arguments.items()
        try:
            return self._signature.bind(*args, **kwargs).arguments.items()
        except TypeError as error:
            raise TypeError(f"Cannot enqueue {self._name}: {error}") from None

    def decode(self, stored: Mapping[str, bytes]) -> tuple[list[object], dict[str, object]]:
        """Reverse `encode`, which another version of the function may have called, and apply the defaults.

        Raises `UnknownFields` if this version lacks a parameter or field that was set, and otherwise `TypeError`.
        """
        if not stored.keys() <= self._codecs.keys():
            raise UnknownFields(stored.keys() - self._codecs.keys())
        args: list[object] = []
        kwargs: dict[str, object] = {}
        problems: list[str] = []
        for name, kind, default in self._layout:
            value: Any = default
            if name in stored:
                try:
                    value = self.decode_argument(name, stored[name])
                except UnknownFields as error:
                    raise UnknownFields(f"{name}.{path}" for path in error.paths) from None
                except ValueError as error:
                    problems.append(f"invalid stored argument {name!r}: {error}")
                    continue
            elif kind in _VARIADIC:
                continue
            elif name in self._required:
                problems.append(f"it was enqueued without {name!r}; give that parameter a default")
            if kind is inspect.Parameter.VAR_POSITIONAL:
                args += value
            elif kind is inspect.Parameter.VAR_KEYWORD:
                kwargs |= value
            elif kind is inspect.Parameter.KEYWORD_ONLY:
                kwargs[name] = value
            else:
                args.append(value)
        if problems:
            raise TypeError(f"Cannot call {self._name}: {'; '.join(problems)}")
        return args, kwargs


@final
class ResultCodec:
    """The codec of a job's result, by its return annotation. The constructor raises `InvalidSetting`."""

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
        keep(self.encode(result))
        return None

    async def _await(self, result: Awaitable[object], keep: Callable[[bytes], None]) -> None:
        keep(self.encode(await result))

    def observe(self, function: Callable[[], object], keep: Callable[[bytes], None]) -> object:
        """Like `call`, but return the result, and omit one that cannot be serialized instead of failing the job."""

        def offer(result: object) -> object:
            with suppress(ValueError):
                keep(self.codec.encode(result))
            return result

        async def await_and_offer(result: Awaitable[object]) -> object:
            return offer(await result)

        return await_and_offer(result) if isawaitable(result := function()) else offer(result)

    def encode(self, result: object) -> bytes:
        """Serialize a result, or raise `DoNotRetry`."""
        try:
            return self.codec.encode(result)
        except ValueError as error:
            raise DoNotRetry(f"Job {self._name} returned a result that cannot be stored: {error}") from None
