import traceback

import pytest
from hypothesis import given, strategies as st

from actors import (
    Actor,
    ActorCrashed,
    ActorError,
    ActorStopped,
    ActorTypeMismatch,
    AskCycle,
    ChildEnded,
    DoNotRetry,
    Exit,
    HandlerMissing,
    InvalidIntensity,
    InvalidRoute,
    InvalidSetting,
    MailboxFull,
    MessageDropped,
    MessageRefused,
    NameInvalid,
    NameTaken,
    NoMembers,
    NoReply,
    NoSuchActor,
    NotABody,
    NotCurrentMessage,
    RestartLimitExceeded,
    RestartOrdered,
    StartFailed,
    StashFull,
    SystemStopped,
    WouldDeadlock,
    WrongThread,
    _errors,
    handles,
)
from actors._errors import MAX_CAUSES, already_replied, extra_missing


class Get:
    pass


class Add:
    pass


class UnprintableError(Exception):
    def __str__(self) -> str:
        raise RuntimeError("no text")


EXAMPLES: list[tuple[ActorError, list[str]]] = [
    (MailboxFull("/a", 3, 2), ["/a", "limit 3", "2 messages", "send()"]),
    (MessageDropped("/a", "drop_oldest"), ["/a", "drop_oldest", "safe to retry"]),
    (MessageRefused("/a", Get), ["/a", "Get", "handler"]),
    (DoNotRetry("no such customer"), ["no such customer"]),
    (StashFull("/a", 5), ["/a", "5", "unstash_all()"]),
    (ActorStopped("/a"), ["/a", "is stopping", "watch()"]),
    (ActorStopped("/a", Exit("killed")), ["/a", "has terminated (killed)", "Spawn"]),
    (ActorStopped("/a", Exit("failed", ValueError("bad"))), ["/a", "failed: ValueError: bad"]),
    (ActorCrashed("/a", Get(), ValueError("bad")), ["/a", "Get", "ValueError: bad", "retry only"]),
    (ActorCrashed("/a", Get(), UnprintableError()), ["/a", "(UnprintableError: <str() failed>)"]),
    (NoReply("/a", Get()), ["/a", "Get", "Reply to every request"]),
    (already_replied("/a", Get()), ["/a", "Get", "exactly once"]),
    (NotCurrentMessage("/a", Get), ["/a", "Get", "later()"]),
    (WrongThread("/a"), ["/a", "another thread", "trio.from_thread.run_sync"]),
    (NotABody("<function f>", "an object of int"), ["<function f>", "an object of int", "Pass an Actor class"]),
    (AskCycle(("/a", "/b", "/a")), ["/a -> /b -> /a", "tell()"]),
    (WouldDeadlock("/a", "ref.stop()"), ["/a", "ref.stop()", "context.stop()"]),
    (NameTaken("b", "/a"), ["'b'", "/a", "Choose another"]),
    (NameInvalid("b/c", "it holds a slash"), ["'b/c'", "it holds a slash"]),
    (NoSuchActor("/a"), ["/a", "Spawn"]),
    (NoSuchActor("/a", ending=True), ["/a", "the system is shutting down", "needs="]),
    (ActorTypeMismatch("/a", "Till", "Account"), ["/a", "Till", "Account", "must name the class"]),
    (StartFailed("/a", ValueError("bad")), ["/a", "ValueError: bad", "failed to start"]),
    (SystemStopped("shop"), ["shop", "before the shutdown", "let this error end the main function"]),
    (HandlerMissing(UnprintableError, (Get, Add)), ["UnprintableError", "Get, Add", "@handles"]),
    (ChildEnded("till"), ["till", "transient"]),
    (
        RestartLimitExceeded("/a", 3, 5.0, [ValueError()]),
        ["/a", "more than 3 restarts within 5 s", "raise max_restarts"],
    ),
    (RestartOrdered("/a"), ["/a", "manual restart"]),
    (InvalidSetting("initial is -1"), ["initial is -1"]),
    (InvalidIntensity("within is 0"), ["within is 0"]),
    (InvalidRoute("the key is None"), ["the key is None"]),
    (
        extra_missing("The tracer", "opentelemetry-api"),
        ["The tracer", "opentelemetry-api", "pip install opentelemetry-api"],
    ),
    (NoMembers("workers"), ["workers", "join"]),
]


@pytest.mark.parametrize(("error", "words"), EXAMPLES, ids=lambda value: type(value).__name__)
def test_error_text_gives_subject_cause_and_remedy(error: ActorError, words: list[str]) -> None:
    for word in words:
        assert word in str(error)
    assert type(error).__name__ in traceback.format_exception_only(error)[0]


def test_every_error_class_has_an_example() -> None:
    classes = {cls for cls in vars(_errors).values() if isinstance(cls, type) and issubclass(cls, ActorError)}
    assert classes == {type(error) for error, _ in EXAMPLES}


def test_errors_compare_by_identity_and_accept_a_cause() -> None:
    one, other = MailboxFull("/a", 3, 2), MailboxFull("/a", 3, 2)
    assert one != other
    assert len({one, other}) == 2
    cause = KeyError("x")
    with pytest.raises(MailboxFull) as raised:
        raise one from cause
    assert (raised.value.name, raised.value.limit, raised.value.depth) == ("/a", 3, 2)
    assert raised.value.__cause__ is cause


def test_a_crash_and_a_failed_start_carry_their_cause_as_python_does() -> None:
    cause = ValueError("bad")
    for error in (ActorCrashed("/a", Get(), cause), StartFailed("/a", cause)):
        assert error.cause is cause
        assert error.__cause__ is cause


def test_errors_show_the_message_class_but_not_its_content() -> None:
    assert "secret" not in str(NoReply("/a", "secret"))
    assert "str" in str(NoReply("/a", "secret"))


def test_restart_limit_keeps_its_attributes_when_split() -> None:
    causes = [ValueError("a"), KeyError("b"), ValueError("c")]
    error = RestartLimitExceeded("/sup", 2, 5.0, causes, omitted=4)
    assert error.exceptions == tuple(causes)
    matched, rest = error.split(ValueError)
    assert isinstance(matched, RestartLimitExceeded)
    assert isinstance(rest, RestartLimitExceeded)
    assert matched.exceptions == (causes[0], causes[2])
    assert rest.exceptions == (causes[1],)
    for part in (matched, rest):
        assert (part.supervisor, part.max_restarts, part.within, part.omitted) == ("/sup", 2, 5.0, 4)
        assert str(part).startswith("Supervisor /sup exceeded its restart limit")
    assert error.subgroup(OSError) is None
    assert error.subgroup(RestartLimitExceeded) is error


def test_restart_limit_works_with_except_star() -> None:
    handled: list[object] = []

    def handle_half() -> None:
        try:
            raise RestartLimitExceeded("/sup", 1, 5.0, [ValueError("a"), KeyError("b")])
        except* ValueError as group:
            handled.extend(group.exceptions)

    with pytest.raises(RestartLimitExceeded) as raised:
        handle_half()
    assert [type(exc) for exc in handled] == [ValueError]
    assert [type(exc) for exc in raised.value.exceptions] == [KeyError]
    assert raised.value.supervisor == "/sup"


def test_restart_limit_keeps_traceback_and_cause_in_its_parts() -> None:
    with pytest.raises(RestartLimitExceeded) as raised:
        raise RestartLimitExceeded("/sup", 1, 5.0, [ValueError("a"), KeyError("b")]) from OSError("c")
    part = raised.value.subgroup(ValueError)
    assert part is not None
    assert part.__traceback__ is raised.value.__traceback__
    assert part.__cause__ is raised.value.__cause__


def test_restart_limit_derived_with_foreign_members_stays_a_group() -> None:
    error = RestartLimitExceeded("/sup", 1, 5.0, [ValueError("a")])
    group = error.derive([KeyboardInterrupt()])
    assert type(group) is BaseExceptionGroup
    assert group.message == error.message


def test_restart_limit_requires_a_cause() -> None:
    with pytest.raises(ValueError, match="non-empty"):
        RestartLimitExceeded("/sup", 1, 5.0, [])


def test_flat_unwraps_only_nested_restart_limits() -> None:
    one, two, three, four, five = ValueError(1), KeyError(2), OSError(3), TypeError(4), RuntimeError(5)
    whole = ExceptionGroup("of the user", [three])
    inner = RestartLimitExceeded.flat("/a/b", 1, 2.0, [one, two])
    wrapped = ExceptionGroup("a nursery", [ExceptionGroup("another", [inner]), four])
    error = RestartLimitExceeded.flat("/a", 3, 5.0, [wrapped, whole, five])
    assert error.exceptions == (one, two, four, whole, five)
    assert (error.supervisor, error.omitted) == ("/a", 0)


def test_flat_handles_nesting_beyond_the_recursion_limit() -> None:
    error = RestartLimitExceeded("/0", 0, 1.0, [ValueError("deep")])
    for level in range(1, 4096):
        error = RestartLimitExceeded(f"/{level}", 0, 1.0, [error])
    flat = RestartLimitExceeded.flat("/top", 0, 1.0, [error])
    assert [str(cause) for cause in flat.exceptions] == ["deep"]


def test_flattened_error_group_is_bounded_and_counts_omitted_errors() -> None:
    causes = [ValueError(number) for number in range(MAX_CAUSES + 10)]
    inner = RestartLimitExceeded.flat("/a/b", 3, 5.0, causes)
    assert inner.exceptions == tuple(causes[10:])
    assert inner.omitted == 10
    last = KeyError("last")
    outer = RestartLimitExceeded.flat("/a", 3, 5.0, [inner, last])
    assert outer.exceptions == (*causes[11:], last)
    assert outer.omitted == 11
    assert "11 older causes" in str(outer)
    assert RestartLimitExceeded.flat("/a", len(causes) - 1, 5.0, causes).exceptions == tuple(causes)


def _trees() -> st.SearchStrategy[Exception]:
    leaves = st.integers().map(ValueError)
    return st.recursive(
        leaves,
        lambda inner: st.lists(inner, min_size=1, max_size=4).map(lambda e: RestartLimitExceeded("/s", 1, 1.0, e)),
    )


def _leaves(exc: BaseException) -> list[BaseException]:
    if isinstance(exc, RestartLimitExceeded):
        return [leaf for member in exc.exceptions for leaf in _leaves(member)]
    return [exc]


@given(st.lists(_trees(), min_size=1, max_size=5))
def test_flattened_error_group_keeps_the_newest_leaves_in_order(causes: list[Exception]) -> None:
    leaves = [leaf for cause in causes for leaf in _leaves(cause)]
    error = RestartLimitExceeded.flat("/top", 3, 5.0, causes)
    assert list(error.exceptions) == leaves[-MAX_CAUSES:]
    assert error.omitted == len(leaves) - len(error.exceptions)


def test_duplicate_handlers_are_named() -> None:
    with pytest.raises(ActorError, match=r"Twice has duplicate handlers for Get: one and two\. Remove one"):

        class Twice(Actor):
            @handles(Get)
            async def one(self, message: Get) -> None: ...

            @handles(Get)
            async def two(self, message: Get) -> None: ...
