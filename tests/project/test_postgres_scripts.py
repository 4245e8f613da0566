"""The tool that writes sql/ keeps every script whole, and reports every difference."""

import re

import pytest

from actors.cli import main as tenure
from tools.postgres_scripts import NAMES, STORE_ID, main, split


@pytest.fixture
def folder(tmp_path, capsys):
    assert main([], tmp_path / "sql") == 0
    capsys.readouterr()
    return tmp_path / "sql"


def test_the_files_are_the_output_of_migrate_except_for_the_store_id(folder, capsys):
    assert tenure(["migrate", "--sql"]) == 0
    _comment, _, printed = capsys.readouterr().out.partition("\n")
    before, after = "".join((folder / name).read_text() for name in NAMES).split(STORE_ID)
    assert re.fullmatch("'any-[0-9a-f]{16}'", printed.removeprefix(before).removesuffix(after))


def test_each_file_has_the_script_that_its_name_says(folder):
    statements = {
        "coordination.sql": "CREATE TABLE tenure_store ",
        "jobs.sql": "CREATE TABLE tenure_job_meta ",
        "entities.sql": "CREATE TABLE tenure_entity_meta ",
        "entities-migration.sql": "UPDATE tenure_entity_meta SET format",
    }
    for name, statement in statements.items():
        assert [path.name for path in folder.iterdir() if statement in path.read_text()] == [name]


def test_changed_missing_and_obsolete_files_fail_until_they_are_rewritten(folder, capsys):
    jobs = folder / "jobs.sql"
    jobs.write_text(jobs.read_text().replace("\nEND $create$;", "\n END $create$;"))
    (folder / "entities.sql").rename(folder / "old.sql")
    for _ in range(2):  # The check repairs nothing.
        assert main(["--check"], folder) == 1
        errors = capsys.readouterr().err
        assert "sql/jobs.sql is out of date" in errors
        assert "\n- END $create$;\n+END $create$;\n" in errors
        assert "sql/entities.sql is missing" in errors
        assert "sql/old.sql is obsolete" in errors
        assert "coordination.sql" not in errors
        assert "`make sql`" in errors
    assert main([], folder) == 0
    assert main(["--check"], folder) == 0


@pytest.mark.parametrize("addition", ["DO $new$ BEGIN END $new$;\n", "CREATE TABLE added ();\n"])
def test_sql_that_belongs_to_no_file_is_an_error(addition):
    known = "DO $create$ BEGIN END $create$;\n" * len(NAMES)
    assert tuple(split(known)) == NAMES
    with pytest.raises(ValueError, match=r"Update tools/postgres_scripts\.py"):
        split(known + addition)
