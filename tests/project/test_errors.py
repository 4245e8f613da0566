"""The rules that all public exceptions follow."""

import copy
import importlib
import inspect
import pickle
import re
import subprocess
import sys
import traceback
import typing

import attrs

import actors.mq
import actors.node
import lifecycle
from actors.entities._errors import TurnFailed
from actors.node._remoting._wire_names import resolve, wire_name
from lifecycle._util._error_classes import defining_module
from tools.conformance import ROOT
from transport.wire import Messages

from ._inventory import classes, exports

ERRORS = {name: cls for name, cls in exports().items() if isinstance(cls, type) and issubclass(cls, BaseException)}
PUBLIC = set(ERRORS.values())

IRREGULAR_CONSTRUCTORS = {
    # They pass on the arguments of their subclasses.
    "BudgetRefusal", "LaneRefusal", "LaneTimedOut",
    # Their `args` or attributes differ from their parameters.
    "ClaimTaken", "FrameTooLarge", "HandshakeFailed", "LaneFull", "MemoryVariableInvalid", "RestartLimitExceeded",
    "Retry",
}  # fmt: skip

INVALID_STORED_DATA = {"InvalidState"}
INVALID_ARGUMENTS = {
    "InsecureRefused", "NotABody", "PayloadRefused", "ReportMalformed", "SettingRefused",
}  # fmt: skip
"""The errors for invalid arguments that do not have "Invalid" in their names."""


def with_fields():
    """Return each public error whose constructor takes its fields, with distinct values for its fields."""
    found = {}
    for cls in PUBLIC:
        owner = next(base for base in cls.__mro__ if "__init__" in vars(base))
        if owner in PUBLIC and owner.__name__ not in IRREGULAR_CONSTRUCTORS:
            found[cls] = {
                name: KeyError(name) if name == "cause" else name for name in inspect.signature(owner).parameters
            }
    assert len(found) > 100
    return found


def test_public_errors_name_a_package_that_exports_them():
    assert [name for name, cls in ERRORS.items() if ERRORS.get(f"{cls.__module__}.{cls.__name__}") is not cls] == []


def test_every_error_class_can_be_pickled_by_name():
    errors = [cls for cls in classes() if issubclass(cls, BaseException)]
    assert set(errors) > PUBLIC
    assert pickle.loads(pickle.dumps(errors)) == errors


def test_restart_limit_error_can_be_pickled():
    error = actors.RestartLimitExceeded("/workers", 3, 5.0, [KeyError("x")], 2)
    copy = pickle.loads(pickle.dumps(error))
    assert (str(copy), repr(copy.exceptions), vars(copy)) == (str(error), repr(error.exceptions), vars(error))


def test_entity_failure_with_a_remote_cause_is_one_short_line():
    cause = actors.node.RemoteFailure("KeyError", "a\nb\x1b" + "x" * 5000, "the traceback")
    text = str(TurnFailed("Cart['a']", None, cause))
    assert text.startswith("Entity Cart['a'] raised KeyError: a b\\x1bxxx")
    assert text.isprintable()
    assert len(text) < 300


def test_traceback_has_the_public_path_of_an_error_that_was_never_imported():
    program = "from actors import Backoff; Backoff(initial=-1)"
    done = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.stderr.splitlines()[-1].startswith("actors.InvalidSetting: ")


def test_subclass_of_an_application_keeps_its_own_module():
    error = type("Mine", (lifecycle.GroupClosed,), {"__module__": "shop"})("/a", "closed")
    assert traceback.format_exception_only(error)[0].startswith("shop.Mine: Task group '/a' is closed")


def test_error_that_is_sent_as_a_message_keeps_its_released_wire_name():
    name, messages = "actors.node._errors.NotDelivered", Messages()
    messages.add(actors.node.NotDelivered)
    assert list(messages) == [name]
    assert wire_name(actors.node.NotDelivered) == name
    assert resolve(name) is actors.node.NotDelivered


def test_annotations_resolve_as_they_do_in_the_defining_module():
    assert typing.get_type_hints(actors.mq.PayloadRefused)["place"] == typing.Literal["payload", "headers"]

    for cls in PUBLIC:
        try:
            typing.get_type_hints(cls)
        except NameError as error:
            assert not hasattr(importlib.import_module(defining_module(cls)), error.name), cls


def test_errors_for_invalid_arguments_are_value_errors():
    names = {cls.__name__: cls for cls in PUBLIC}
    expected = {name for name in names if "Invalid" in name} - INVALID_STORED_DATA | INVALID_ARGUMENTS
    assert [name for name in expected if not issubclass(names[name], ValueError)] == []


def test_fields_are_the_parameters_the_attributes_and_the_args():
    for cls, fields in with_fields().items():
        assert list(inspect.signature(cls).parameters) == list(fields), cls
        for error in (cls(*fields.values()), cls(**fields)):
            assert error.args == tuple(fields.values()), cls
            assert {name: getattr(error, name) for name in fields} == fields, cls


def test_errors_survive_pickling_and_copying():
    for cls, fields in with_fields().items():
        error = cls(**fields)
        for twin in (pickle.loads(pickle.dumps(error)), copy.copy(error), copy.deepcopy(error)):
            assert (type(twin), repr(twin)) == (cls, repr(error))
            assert twin != error  # Errors compare by identity.


def test_errors_of_actors_remain_attrs_classes():
    assert [cls for cls in with_fields() if attrs.has(cls) != cls.__module__.startswith("actors")] == []


def test_defaults_are_in_args():
    error = lifecycle.BudgetExhausted("/a/b", "/a", "count")
    assert error.args == ("/a/b", "/a", "count", False, "reject")


def test_manual_names_existing_errors_and_a_base_class_of_each():
    text = (ROOT / "docs/operations/index.md").read_text().partition("## Base classes")[2]
    bases = tuple(ERRORS[name] for name in re.findall(r"`([a-z.]+\.[A-Z]\w+)`", text) if not name.startswith("trio."))
    assert set(re.findall(r"`([A-Z]\w+)`", text)) - {name.rpartition(".")[2] for name in ERRORS} == {
        "ExceptionGroup",
        "ValueError",
    }
    uncovered = {cls.__module__ for cls in PUBLIC if not issubclass(cls, bases)}
    assert uncovered == {"actors.demo", "actors.testing"}
