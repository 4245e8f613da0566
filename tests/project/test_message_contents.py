"""Errors and public records do not show the contents of the messages that they hold."""

import dataclasses
import inspect
import pickle
import re
import traceback

import attrs
import msgspec

from actors import ActorCrashed, ActorStopped, Exit, NoReply, RestartLimitExceeded, Terminated

from ._inventory import classes, exports

SECRET = b"made-up-password"
OPEN_TYPE = re.compile(r"\b(object|Any|bytes|Buffer|Payload|Content|Headers|Scalar|[A-Z](_co)?)\b")
LITERAL = re.compile(r"Literal\[.*?\]")
NOT_DATA = re.compile(r"type\[|(Callable|Ref|Topic)\[")

SHOWN = {
    # Settings, names and identifiers.
    "ChannelDiffers.asked", "ChannelDiffers.found", "PayloadRefused.part", "SettingRefused.value",
    # The result of reading a file.
    "Envelope.data",
    # A failed test must show its data.
    "CutState.acknowledged", "CutState.begun", "Fault.message", "Unexpected.seen",
}  # fmt: skip
"""The fields whose type could hold a message, but that may be shown. Give any other `repr=class_only`."""


def field_types(cls):
    if attrs.has(cls):
        return {field.name: str(field.type) for field in attrs.fields(cls)}
    if issubclass(cls, BaseException):
        parameters = [*inspect.signature(cls.__init__).parameters.values()][1:]
        return {each.name: str(each.annotation) for each in parameters if each.kind is not each.VAR_POSITIONAL}
    if dataclasses.is_dataclass(cls) or issubclass(cls, (msgspec.Struct, tuple)):
        return {name: str(each.annotation) for name, each in inspect.signature(cls).parameters.items()}
    return {}


def texts_with_secret(cls, field):
    values = dict.fromkeys(field_types(cls), "x") | {field: SECRET}
    if attrs.has(cls) and not issubclass(cls, BaseException):  # Validators would reject the values.
        holder = object.__new__(cls)
        for name, value in values.items():
            object.__setattr__(holder, name, value)
    else:
        holder = cls(**values | ({"cause": KeyError()} if "cause" in values else {}))
    return repr(holder) + ("".join(traceback.format_exception(holder)) if isinstance(holder, BaseException) else "")


def test_fields_that_can_hold_a_message_are_hidden():
    public = {value for value in exports().values() if isinstance(value, type)}
    fields = [
        (cls, name)
        for cls in classes()
        if cls in public or issubclass(cls, BaseException)
        for name, annotation in field_types(cls).items()
        if OPEN_TYPE.search(LITERAL.sub("", annotation)) and not NOT_DATA.search(annotation)
    ]
    assert (ActorCrashed, "message") in fields
    shown = {f"{cls.__name__}.{name}" for cls, name in fields if SECRET.decode() in texts_with_secret(cls, name)}
    assert shown == SHOWN


def test_message_is_kept_but_hidden_in_whatever_holds_the_error():
    for error in (ActorCrashed("/a", SECRET, KeyError("k")), NoReply("/a", SECRET)):
        assert error.message == pickle.loads(pickle.dumps(error)).message == SECRET
        assert "message=<bytes>" in repr(error)
        exit_ = Exit("failed", error)
        groups = ExceptionGroup("", [error]), RestartLimitExceeded("/", 1, 1, [error])
        for holder in (*groups, exit_, Terminated(None, exit_), ActorStopped("/a", exit_), RuntimeError(error)):
            assert SECRET.decode() not in f"{holder} {holder!r}"
