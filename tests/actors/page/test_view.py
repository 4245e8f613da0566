"""Row selection and incremental updates for one viewer."""

import pytest
import trio

from actors import Child, Mailbox, System, one_for_one
from lifecycle import Budget

from .._systems import Break, Crash, Doer, Note, Recorder, busy, supervised
from .._trees import settled, sleeps
from ._sample_tree import Screen, ViewRequest, spawn_tree


async def test_updates_after_first_contain_only_changes(actor_system: System) -> None:
    await spawn_tree(actor_system, 2, 0)
    screen = Screen(actor_system)
    await screen.sample()
    assert screen.paths == ["/a", "/a/0", "/a/1", "/b"]
    assert [(line["level"], line["below"], line["open"]) for line in screen.lines] == [
        (0, 2, True), (1, 0, False), (1, 0, False), (0, 0, False),
    ]  # fmt: skip
    assert (await screen.sample())["changes"] == {}
    actor_system.find("/a/1", Doer).tell(sleeps(100))
    await settled(2)
    changes = (await screen.sample())["changes"]
    assert changes == {"2": {"state": "running", "message": "Do", "age": 2.0}}
    await actor_system.find("/a/1", Doer).kill()


async def test_only_requested_rows_are_sent(actor_system: System) -> None:
    await spawn_tree(actor_system, 80)
    screen = Screen(actor_system)
    await screen.sample(first=10, count=5)
    assert (screen.first, screen.total, screen.paths) == (10, 81, [f"/a/{number}" for number in range(9, 14)])
    assert "lines" in await screen.update(first=11)
    assert screen.paths[0] == "/a/10"
    await screen.update(first=1000, count=5)
    assert (screen.first, screen.paths) == (80, ["/a/79"])  # the last row


async def test_manual_and_automatic_collapse(actor_system: System) -> None:
    await spawn_tree(actor_system, 2, 101)
    screen = Screen(actor_system)
    await screen.sample()
    assert screen.paths == ["/a", "/a/0", "/a/1", "/b"]
    assert (screen.lines[3]["below"], screen.lines[3]["open"]) == (101, False)
    await screen.update(folded=frozenset({"/a"}), unfolded=frozenset({"/b"}))
    assert (screen.paths[:3], screen.total) == (["/a", "/b", "/b/0"], 103)


async def test_filter_matches_paths_and_classes(actor_system: System) -> None:
    await spawn_tree(actor_system, 2, 101)
    await actor_system.spawn(Recorder, [], name="notes")
    screen = Screen(actor_system)
    await screen.sample(filter="RECORD")
    assert screen.paths == ["/notes"]
    await screen.update(filter="/b/ 99")
    assert screen.paths == ["/b/99"]
    await screen.update(filter="doer recorder")
    assert (screen.paths, screen.total) == ([], 0)


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("order", ["queued", "handled", "rate", "age", "restarts"])
async def test_sort_includes_collapsed_actors(actor_system: System, order: str) -> None:
    quiet = await actor_system.spawn(Recorder, [], name="quiet")
    child = await supervised(actor_system, Recorder, [])
    screen = Screen(actor_system)
    await screen.sample()
    for number in range(3):
        child.tell(Note(number))
    quiet.tell(Note(0))
    await settled()
    if order == "restarts":
        child.tell(Break())
        await settled()
    free = [await busy(child)]
    for number in range(3):
        child.tell(Note(number))
    if order == "age":
        await settled(1)
        free.append(await busy(quiet))
    await settled(1)
    await screen.sample(sort=order, folded=frozenset({"/supervisor"}))
    assert screen.paths[0] == "/supervisor/child"
    assert screen.total == 3
    for event in free:
        event.set()


async def test_detail_includes_parent_and_children(actor_system: System) -> None:
    await spawn_tree(actor_system, 2)
    screen = Screen(actor_system)
    found = (await screen.sample(actor="/a"))["actor"]
    assert (found["path"], found["children"], found["child_count"]) == ("/a", ["/a/0", "/a/1"], 2)
    assert screen.last["line"] == 0
    await screen.update(actor="/a/1")
    assert (screen.last["actor"]["parent"], screen.last["line"]) == ("/a", 2)
    assert "line" not in await screen.sample()  # sent once, so the browser does not keep scrolling back
    assert (await screen.update(actor="/a/2"))["actor"] is None


async def test_reopening_actor_resends_history(actor_system: System) -> None:
    await spawn_tree(actor_system, 1)
    screen = Screen(actor_system)
    await screen.sample(actor="/a")
    for _ in range(3):
        await settled(1)
        await screen.sample()
    assert (len(screen.last["track"]), screen.last["fresh"]) == (1, False)
    screen.view.set_request(ViewRequest())  # closed, and opened again before there was a message
    assert len((await screen.update(actor="/a"))["track"]) == 3


async def test_an_actor_is_shown_with_its_budget(actor_system: System) -> None:
    budget = Budget.root("letters", count=10, bytes=1000)
    mailbox = Mailbox(limit=5, budget=budget, size=lambda _: 100)
    ref = await actor_system.spawn(Recorder, [], name="a", mailbox=mailbox)
    free = await busy(ref)
    ref.tell(Note(1))
    screen = Screen(actor_system)
    found = (await screen.sample(actor="/a"))["actor"]
    assert found["budget"] == {"path": budget.path, "count": 2, "most": 10, "size": 200, "most_bytes": 1000}
    assert (found["queued"], found["capacity"]) == (1, 5)
    free.set()


async def test_header_has_system_summary(actor_system: System) -> None:
    await spawn_tree(actor_system, 1)
    screen = Screen(actor_system, admin_enabled=True)
    await trio.sleep(7)
    head = (await screen.sample())["head"]
    assert (head["system"], head["actors"], head["uptime"], head["left"]) == ("system", 2, 7, None)
    assert (head["orders"], head["tabs"]) == (True, [["actors", "Actors"]])


async def test_plot_samples_are_sent_incrementally(actor_system: System) -> None:
    await spawn_tree(actor_system, 1)
    screen = Screen(actor_system)
    for _ in range(5):
        await screen.sampler.sample()
        await trio.sleep(1)
    first = await screen.sample()
    assert (len(first["points"]), first["begins"]) == (5, True)
    await trio.sleep(1)
    second = await screen.sample()
    assert (len(second["points"]), second["begins"]) == (1, False)
    assert second["points"][0][0] > first["points"][-1][0]


async def test_a_supervisor_without_a_name_adds_no_level_to_paths(actor_system: System) -> None:
    await actor_system.supervise(one_for_one(), Child(Doer, name="a"))
    screen = Screen(actor_system)
    await screen.sample()
    assert [(line["path"], line["level"]) for line in screen.lines] == [("/supervisor-1", 0), ("/a", 1)]
