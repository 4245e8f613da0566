"""Each field of a shutdown report takes part in equality and in its JSON."""

from typing import Any

import attrs
import pytest

from lifecycle import BlockingTask, Outcomes, RemainingTask, ShutdownReport

REMAINING = RemainingTask("/app/reader", "handling Line(7)", ("app.py:10 in run",))
BLOCKING = BlockingTask("resize", "images", "running", 0.5, ("app.py:20 in resize",))
REPORT = ShutdownReport(
    name="app",
    reason="SIGTERM",
    outcome="overrun",
    elapsed=1.5,
    outcomes=Outcomes(completed=1),
    children=(ShutdownReport("child"),),
    children_omitted=2,
    remaining=(REMAINING,),
    remaining_omitted=3,
    blocking=(BLOCKING,),
    blocking_omitted=4,
    annotations=("a note",),
)


def arguments(instance: Any) -> list[attrs.Attribute[Any]]:
    return [field for field in attrs.fields(type(instance)) if field.init]


@pytest.mark.parametrize("example", [REPORT, REMAINING, BLOCKING], ids=lambda example: type(example).__name__)
def test_the_examples_set_every_field(example: object) -> None:
    """A field that keeps its default would survive the round trip even if the JSON lacked it."""
    assert [field.name for field in arguments(example) if getattr(example, field.name) == field.default] == []


@pytest.mark.parametrize("name", [field.name for field in arguments(REPORT)])
def test_each_field_round_trips_through_json(name: str) -> None:
    loaded = ShutdownReport.from_json(REPORT.to_json())
    assert getattr(loaded, name) == getattr(REPORT, name)


@pytest.mark.parametrize("name", [field.name for field in arguments(REPORT)])
def test_reports_that_differ_in_one_field_are_unequal(name: str) -> None:
    other_value = getattr(ShutdownReport("other"), name)
    assert attrs.evolve(REPORT, **{name: other_value}) != REPORT
