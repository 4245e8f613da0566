"""Validation of the runtime configuration."""

import pickle
from math import inf, nan
from typing import Any

import attrs
import pytest

import lifecycle
from lifecycle import (
    ConfigInvalid,
    ContractViolation,
    GroupClosed,
    GroupPoisoned,
    LifecycleError,
    MemoryVariableInvalid,
    OperationalError,
    Runtime,
    RuntimeConfig,
    RuntimePlan,
)


def test_the_defaults_are_valid() -> None:
    assert RuntimeConfig().mistakes() == ()
    assert RuntimePlan(RuntimeConfig()).config == RuntimeConfig()


@pytest.mark.parametrize(
    "changes",
    [
        {"shutdown_within": 0},
        {"shutdown_within": 0.001},
        {"on_poison": "degrade"},
        {"on_overrun": "exit"},
        {"on_overrun": "wait"},
        {"report_sink": print},
    ],
)
def test_boundary_values_are_accepted(changes: dict[str, Any]) -> None:
    assert attrs.evolve(RuntimeConfig(), **changes).mistakes() == ()


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"name": ""}, "name"),
        ({"name": " \t"}, "name"),
        ({"name": None}, "name"),
        ({"shutdown_within": -0.1}, "shutdown_within"),
        ({"shutdown_within": inf}, "shutdown_within"),
        ({"shutdown_within": nan}, "shutdown_within"),
        ({"shutdown_within": "30"}, "shutdown_within"),
        ({"shutdown_within": True}, "shutdown_within"),
        ({"signals": 1}, "signals"),
        ({"on_poison": "ignore"}, "on_poison"),
        ({"on_overrun": "kill"}, "on_overrun"),
        ({"report_sink": "stdout"}, "report_sink"),
    ],
)
def test_each_validation_error_names_its_field(changes: dict[str, Any], field: str) -> None:
    (mistake,) = RuntimeConfig(**changes).mistakes()
    assert mistake.startswith(f"{field} must ")
    with pytest.raises(ConfigInvalid) as caught:
        RuntimePlan(RuntimeConfig(**changes))
    assert caught.value.mistakes == (mistake,)


def test_all_invalid_config_fields_are_reported_together() -> None:
    wrong: dict[str, Any] = {
        "name": " ",
        "shutdown_within": -1,
        "signals": "yes",
        "on_poison": "x",
        "on_overrun": "x",
        "report_sink": 3,
    }
    with pytest.raises(ConfigInvalid) as caught:
        RuntimePlan(RuntimeConfig(**wrong))
    assert [mistake.split()[0] for mistake in caught.value.mistakes] == list(wrong)
    for mistake in caught.value.mistakes:
        assert mistake in str(caught.value)


def error_classes() -> list[type[BaseException]]:
    found = [getattr(lifecycle, name) for name in lifecycle.__all__]
    return [item for item in found if isinstance(item, type) and issubclass(item, BaseException)]


@pytest.mark.row("runtime:R10")
def test_error_hierarchies_are_disjoint_and_messages_omit_config_values() -> None:
    for error in error_classes():
        assert issubclass(error, LifecycleError)
        assert not (issubclass(error, ContractViolation) and issubclass(error, OperationalError))
    secret = "hunter2"
    wrong: dict[str, Any] = {
        "name": [secret],
        "shutdown_within": secret,
        "signals": secret,
        "on_poison": secret,
        "on_overrun": secret,
        "report_sink": secret,
    }
    violation = ConfigInvalid(RuntimeConfig(**wrong).mistakes())
    assert len(violation.mistakes) == 6
    assert secret not in str(violation)
    assert secret not in repr(violation)
    operational = GroupPoisoned("/a", ValueError(secret))
    assert secret not in str(operational)


@pytest.mark.row("runtime:R10")
@pytest.mark.parametrize("field", [field.name for field in attrs.fields(RuntimeConfig)])
def test_config_errors_omit_field_values(field: str) -> None:
    wrong: Any = {"name": ["hunter2"]}.get(field, "hunter2")
    with pytest.raises(ConfigInvalid) as caught:
        Runtime.plan(RuntimeConfig(**{field: wrong}))
    assert field in str(caught.value)
    for text in (str(caught.value), repr(caught.value), str(caught.value.__cause__), str(caught.value.__context__)):
        assert "hunter2" not in text


@pytest.mark.row("runtime:R10")
def test_operational_errors_omit_environment_values(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("TENURE_PROCESS_MEMORY_LIMIT_BYTES", "hunter2")
    with pytest.raises(MemoryVariableInvalid) as caught:
        Runtime.plan(RuntimeConfig()).build()
    assert isinstance(caught.value, OperationalError)
    assert not isinstance(caught.value, ContractViolation)
    assert "hunter2" not in str(caught.value) + repr(caught.value)
    assert not issubclass(ContractViolation, OperationalError)
    assert not issubclass(OperationalError, ContractViolation)


@pytest.mark.parametrize("error", [ContractViolation("x"), GroupClosed("/a", "closing"), ConfigInvalid(("a", "b"))])
def test_errors_keep_their_fields_when_pickled(error: LifecycleError) -> None:
    copy = pickle.loads(pickle.dumps(error))
    assert type(copy) is type(error)
    assert vars(copy) == vars(error)
    assert str(copy) == str(error)
