"""A workflow ends alike on a worker and in `app.testing()`."""

from contextlib import nullcontext

import pytest
import trio

from actors import ActorCrashed
from actors.node import RemoteFailure

from ._differences import CRASH_CAUSE, SUBSCRIPTION
from ._routes import on
from ._shop import Add
from ._workflows import FAN_OUT, Link, Repeat, Start

everywhere = on(but=["connection"], one_spelling=True)


@everywhere
def test_the_job_of_a_turn_can_be_found_and_cancelled_after_the_reply(route):
    workflow, job = route.workflow(), route.shop.workflows.jobs["flaky"]
    (id,) = workflow.ask(Start("flaky", delay=60))
    assert (job.get_sync(id).state, job.cancel_sync(id)) == ("scheduled", True)
    assert route.events(workflow, 1) == ["cancelled"]


@everywhere
def test_three_retries_precede_a_later_timeout(route):
    (workflow := route.workflow()).ask(Start("flaky"))
    assert route.events(workflow, 1) == ["attempt 4"]


@everywhere
def test_a_reminder_repeats(route):
    (workflow := route.workflow()).send(Repeat())
    assert route.events(workflow, 3) == ["tick"] * 3


@everywhere
@pytest.mark.parametrize("earlier", ["advance", "during"])
def test_a_handler_that_reads_the_clock_agrees_with_its_reminders(route, earlier):
    if route.name.store == "testing":
        route.deployment.tester.run(**{earlier: 86_400})
    (workflow := route.workflow()).send(Link(3))
    assert route.events(workflow, 3) == ["expired"] * 3


@everywhere
def test_a_turn_fans_out_above_the_capacity(route):
    (workflow := route.workflow()).ask(Start("narrow", FAN_OUT))
    assert route.events(workflow, FAN_OUT) == ["done"] * FAN_OUT


@everywhere
def test_a_job_fans_out_above_the_capacity_and_waits_for_the_results(route):
    (workflow := route.workflow()).ask(Start("spread"))
    assert route.events(workflow, 1) == [" ".join(["done"] * FAN_OUT)]


@everywhere
def test_a_job_waits_for_the_result_of_another_through_its_retries(route):
    (workflow := route.workflow()).ask(Start("relay"))
    assert route.events(workflow, 1) == ["got attempt 4"]


@everywhere
@pytest.mark.system  # A worker looks for cancellations twice a second.
def test_a_timeout_stops_a_running_job(route):
    (workflow := route.workflow()).ask(Start("stubborn", timeout=0.2))
    assert route.events(workflow, 2) == ["timeout", "cancelled"]


@everywhere
@pytest.mark.system
def test_a_process_job_is_stopped_at_its_limit(route):
    (workflow := route.workflow()).ask(Start("limited"))
    (event,) = route.events(workflow, 1)
    assert event.startswith("TimeoutError: limited did not finish within timeout=0.2 s")


@on("no_app", "child")
def test_the_cause_of_a_crash_does_not_cross_processes(route):
    with pytest.raises(ActorCrashed) as raised:
        route.counter().ask(Add(fails=True))
    is_original = route.expected(CRASH_CAUSE) == "The original exception"
    assert type(raised.value.cause) is (KeyError if is_original else RemoteFailure)


@on("no_app", one_spelling=True)
def test_subscribing_needs_the_running_app(route):
    async def subscribe():
        async with route.deployment.client.workflows.topic.subscribe("key"):
            pass

    works = route.expected(SUBSCRIPTION) == "Starts the app"
    with nullcontext() if works else pytest.raises(RuntimeError, match="to run in this process"):
        trio.run(subscribe)
