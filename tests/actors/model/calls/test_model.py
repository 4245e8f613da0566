"""Random programs with every kind of method, checked against the rules that hold under any schedule.

To see the program of a failed seed, print `random_program(seed)`.
"""

from collections import Counter
from itertools import permutations

import pytest
import trio

from actors import ActorCrashed, ActorStopped, AskCycle, MailboxFull, MessageDropped, NoMembers, SystemStopped
from actors.node import DeliveryUnknown, NotDelivered, RemoteFailure
from actors.testing import run_virtual
from tests._scale import scaled
from tests.actors._systems import Crash

from ._model_programs import Execution, order_of, random_program
from ._model_worker import AHEAD, BATCHED, EXCLUSIVE, SLOTS, Declined, FileJournal

pytestmark = pytest.mark.actor_system(unread_failures=(Crash, RemoteFailure))

NEVER_BEGUN = (MailboxFull, MessageDropped, NoMembers, SystemStopped)


def check_messages(execution):
    """Each accepted message has exactly one reply, error or dead letter, and that agrees with what its handler did."""
    runs = execution.journal.runs
    assert set(Counter(number for run in runs for number in run.numbers if number).values()) <= {1}, (
        "a message ran twice"
    )
    run_of = {number: run for run in runs for number in run.numbers}
    systems = filter(None, (execution.system, execution.caller))
    orders = filter(None, (order_of(letter.message) for system in systems for letter in system.dead_letters.recent))
    letters = Counter(order.number for order in orders)
    program = execution.program
    may_lose_link = program.route == "node" and any(control.endswith("_system") for _, control in program.controls)
    for number, outcome in execution.outcomes.items():
        run = run_of.get(number)
        if may_lose_link and (outcome.result == "sent" or isinstance(outcome.result, DeliveryUnknown | NotDelivered)):
            continue
        if outcome.request.how in ("tell", "send"):
            check_told(outcome, run, letters[number])
        else:
            assert not letters[number], f"an ask became a dead letter: {outcome}"
            check_asked(outcome, run)
            check_items(outcome, run)


def check_told(outcome, run, letters):
    if outcome.result != "sent":
        assert (run, letters) == (None, 0), f"a refused message was used: {outcome}, {run}, {letters}"
        return
    is_handled = run is not None and (run.ending == "return" or (run.ending == "decline" and run.method not in BATCHED))
    assert letters == (not is_handled), f"a tell has {letters} dead letters: {outcome}, {run}"


def check_asked(outcome, run):
    result, order = outcome.result, outcome.request.order
    ending = None if run is None else run.ending
    if isinstance(result, NEVER_BEGUN):
        is_right = run is None
    elif isinstance(result, Declined):
        is_right = ending == "decline" or (ending, order.ending) == ("return", "decline_item")
    elif isinstance(result, ActorCrashed):
        is_right = ending in ("crash", "cancelled")
    elif isinstance(result, ActorStopped):
        is_right = ending in (None, "cancelled")
    elif isinstance(result, AskCycle):
        is_right = run is None or outcome.request.how == "stream"
    elif result in ("cancelled", "left"):
        is_right = True
    else:
        is_right = ending == "return" and result in (order.number, "ended") and order.ending == "return"
    assert is_right, f"an answer contradicts its handler: {outcome}, {run}"


def check_items(outcome, run):
    """A consumer gets a prefix of the items, and all that were yielded before the end or a failure."""
    request, items = outcome.request, outcome.items
    assert items == [(request.order.number, index) for index in range(len(items))], f"wrong items: {outcome}"
    if run is None or request.how != "stream":
        return
    if outcome.result == "ended" or (run.ending != "cancelled" and isinstance(outcome.result, Exception)):
        assert len(items) == request.order.items or isinstance(outcome.result, AskCycle), f"lost items: {outcome}"
    assert run.yielded <= len(items) + 1 + AHEAD[run.method], f"too far ahead: {outcome}, {run}"


def check_overlaps(execution):
    runs = execution.journal.runs
    for run in runs:
        assert run.ended is not None, f"a handler has not ended: {run}"
        assert len(run.numbers) <= 3, f"too large a batch: {run}"
        others = [other.method for other in runs if other.actor == run.actor and other.began < run.began < other.ended]
        if run.method in SLOTS:
            assert others.count(run.method) < SLOTS[run.method], f"too many calls: {run}"
            assert not set(others) & set(EXCLUSIVE), f"a call beside an exclusive one: {run}"
        else:
            assert set(others) <= set(() if run.method in EXCLUSIVE else SLOTS), f"handlers overlap: {run}, {others}"


def must_precede(first, second):
    """Return whether a message of the method `first` must begin before a later one of `second`."""
    is_plain = first not in SLOTS and first not in EXCLUSIVE
    return first == second or is_plain or second in EXCLUSIVE or (first in EXCLUSIVE and second in SLOTS)


def check_order(execution):
    if execution.program.policy == "coalesce":  # A message takes the place of an earlier one.
        return
    outcomes = execution.outcomes
    begun = [
        (outcomes[number], run, (run.began, index))
        for run in execution.journal.runs
        for index, number in enumerate(run.numbers)
        if number in outcomes
    ]
    for (first, first_run, first_at), (second, second_run, second_at) in permutations(begun, 2):
        may_be_sent_again = execution.program.route == "per_key" and first.request.how == "stream"  # like an ask
        is_earlier = first.accepted is not None and first.accepted < second.issued and not may_be_sent_again
        if is_earlier and first_run.actor == second_run.actor and must_precede(first_run.method, second_run.method):
            assert first_at < second_at, f"overtaken: {first} by {second}"


def check_end(execution):
    report, program = execution.system.report, execution.program
    assert not report.totals().leaked, f"tasks have leaked: {report.render()}"
    assert not report.totals().timed_out, f"a slow shutdown: {report.render()}"
    if execution.budget is not None:
        left = execution.budget.snapshot()
        assert (left.current_count, left.leaked_count) == (0, 0), f"permits have leaked: {left}"
    for run in execution.journal.runs if execution.idle_at is not None else ():
        is_told = any(execution.outcomes[each].result == "sent" for each in run.numbers if each > 0)
        assert not is_told or run.ended < execution.idle_at, f"wait_idle returned early: {run}"
    requests = [outcome.request for outcome in execution.outcomes.values()]
    is_calm = not program.controls and not any(
        each.order.ending == "crash" or each.order.effect in ("drain", "stop") for each in requests
    )
    for outcome in execution.outcomes.values() if is_calm else ():
        assert not isinstance(outcome.result, ActorStopped | ActorCrashed), f"failed without a cause: {outcome}"
        is_nested = any(outcome.request is each.inner for each in requests)
        assert is_nested or not isinstance(outcome.result, AskCycle), f"a cycle without a nested wait: {outcome}"


def run_and_check(program, clock, seed, journal=None):
    execution = Execution(program, journal)
    try:
        if clock == "virtual":
            run_virtual(lambda: execution.run(within=5), seed=seed)
        else:
            trio.run(execution.run, 120)
        assert execution.hung is None, f"hangs: {execution.hung}"
        for check in (check_messages, check_overlaps, check_order, check_end):
            check(execution)
    except BaseException as error:
        error.add_note(f"seed {seed}")
        raise


@pytest.mark.parametrize("clock", ["virtual", "real"])
def test_local_programs_keep_the_rules(clock):
    """Only on the real clock does an ask take the step of its receiver."""
    for seed in range(scaled(20, 200, soak=5000)):
        run_and_check(random_program(seed), clock, seed)


def test_programs_keep_the_rules_across_nodes():
    for seed in range(scaled(3, 20, soak=500)):
        run_and_check(random_program(seed, ["node"]), "real", seed)


@pytest.mark.system
def test_programs_keep_the_rules_in_a_child_process(tmp_path):
    for seed in range(1, scaled(2, 5, soak=100)):
        run_and_check(random_program(seed, ["child"]), "real", seed, FileJournal(tmp_path / f"journal-{seed}"))
