"""Which stores and jobs are collected. `test_linked_database` tests the commands that collect them."""

from actors._jobs.table._values import State
from actors.django._linked_stores import _SOURCE, _TOKEN, _collect, _stores_beside_links
from tests.actors.jobs.table._table import open_table


def test_the_store_of_another_database_at_the_same_place_is_left_alone(tmp_path):
    for release, database in ("1", "shared"), ("2", "shared"), ("staging", "other"):
        (tmp_path / release).mkdir()
        (tmp_path / release / "db.sqlite3").symlink_to(tmp_path / f"{database}.sqlite3")
        (tmp_path / release / "db.tenure.sqlite3").touch()
    assert {path.parent.name for path in _stores_beside_links(tmp_path / "2/db.sqlite3")} == {"1", "2"}


async def test_an_interrupted_move_is_finished_and_requests_to_entities_stay(tmp_path):
    async with open_table(f"sqlite:{tmp_path}/old.db") as old, open_table(f"sqlite:{tmp_path}/new.db") as new:
        await old.add("a", "b", "c")
        await old.add("request", queue="entity:Account")
        await new.jobs.restore(await old.jobs.hold_stored("q", 1, _SOURCE, _TOKEN), 100)
        await old.jobs.hold_stored("q", 1, _SOURCE, _TOKEN)
        assert await _collect(tmp_path / "old.db", new.url) is None
        assert await new.listed(State.READY) == ["a", "b", "c"]
        assert (await old.listed(State.READY), await old.jobs.held()) == ([], [])
        assert await old.listed(State.READY, "entity:Account") == ["request"]
