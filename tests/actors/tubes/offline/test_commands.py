"""The `tenure tubes show`, `check`, `export` and `import` commands."""

import json
from pathlib import Path

import pytest
import trio

from actors.cli import main
from actors.tubes import TubeClient
from actors.tubes._datadir._directory import open_directory
from lifecycle import LocalFiles
from tests.actors.tubes._oracle import Beanstalkd
from tests.actors.tubes.datadir.test_directory import everything


def tubes(capsys: pytest.CaptureFixture[str], *arguments: object) -> tuple[int, str, str]:
    """Run a command and return its exit status, stdout and stderr."""
    status = main(["tubes", *map(str, arguments)])
    shown = capsys.readouterr()
    return status, shown.out, shown.err


@pytest.mark.row("tubes:C1")
def test_show_prints_the_slot_of_a_tube(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    line = "emails: hash 81962394afc3a2ae, partition 686, slot {}\n"
    assert tubes(capsys, "show", "emails") == (0, line.format(0), "")
    assert tubes(capsys, "show", "emails", "--slots", 4) == (0, line.format(2), "")
    open_directory(LocalFiles(), tmp_path, 5).close()
    before = everything(tmp_path)
    status, output, _ = tubes(capsys, "show", "-b", tmp_path, "emails", "a", "--json")
    assert status == 0
    assert json.loads(output) == [
        {"name": "emails", "hash": "81962394afc3a2ae", "partition": 686, "slot": 1},
        {"name": "a", "hash": "e6c632b61e964e1f", "partition": 3615, "slot": 0},
    ]
    status, _, errors = tubes(capsys, "show", "-b", tmp_path, "--slots", 4, "emails")
    assert status == 2
    assert "has slots 5 (expected 4)" in errors
    assert everything(tmp_path) == before


@pytest.mark.parametrize("name", ["a b", "ä", "", "x" * 201])
def test_invalid_tube_name_is_refused(capsys: pytest.CaptureFixture[str], name: str) -> None:
    status, output, errors = tubes(capsys, "show", name)
    assert (status, output) == (2, "")
    assert errors.startswith("tenure tubes show: ")


async def fill(server: Beanstalkd) -> None:
    async with TubeClient(await server.connect()) as client:
        for number in range(30):
            await client.use(f"tube-{number}")
            await client.put(b"body-%d." % number, delay=1000 * (number % 2))
        await client.delete(7)


@pytest.mark.system
def test_jobs_go_from_a_real_server_through_a_damaged_directory_into_a_new_one(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    old, first, second, file = (tmp_path / name for name in ("old", "first", "second", "jobs"))
    for path in (old, first, second):
        path.mkdir()
    with Beanstalkd("-b", str(old), "-f0") as server:
        trio.run(fill, server)
        status, _, errors = tubes(capsys, "import", old, "-b", first)
        assert status == 2
        assert "a beanstalkd is running in this directory" in errors
    before = everything(old)
    assert tubes(capsys, "import", old, "-b", first, "--slots", 2) == (
        0,
        f"29 jobs written to {first}, in 2 slots\n",
        "",
    )
    assert everything(old) == before

    status, output, errors = tubes(capsys, "check", first)
    assert (status, errors) == (0, "")
    assert "next job 31" in output
    assert output.endswith("a server can start from this directory\n")

    log = next(path for path in first.glob("slots/*/log.1") if b"body-3." in path.read_bytes())
    log.write_bytes(log.read_bytes().replace(b"body-3.", b"body+3."))
    before = everything(first)
    status, output, errors = tubes(capsys, "check", first)
    assert (status, errors) == (1, "")
    assert f"{log} at byte " in output
    assert "a server cannot start from this directory" in output
    status, output, _ = tubes(capsys, "check", first, "--json")
    facts = json.loads(output)
    assert (status, facts["starts"], facts["next_id"]) == (1, False, 31)
    assert sum(slot["jobs"] for slot in facts["slots"]) == 28
    assert sum(slot["delayed"] for slot in facts["slots"]) == 14
    (damage,) = [damage for slot in facts["slots"] for damage in slot["damage"]]
    assert damage["file"] == str(log)
    assert damage["offset"] > 0

    status, output, errors = tubes(capsys, "export", first, file)
    assert (status, output) == (1, f"28 jobs written to {file}\n")
    assert "the directory is damaged" in errors
    assert everything(first) == before
    assert file.stat().st_mode & 0o777 == 0o600
    status, _, errors = tubes(capsys, "export", first, file)
    assert status == 2
    assert "choose a new file" in errors

    assert tubes(capsys, "import", file, "-b", second) == (0, f"28 jobs written to {second}, in 1 slots\n", "")
    assert tubes(capsys, "check", second)[0] == 0
    status, _, errors = tubes(capsys, "import", file, "-b", second)
    assert status == 2
    assert "use an empty directory" in errors


def test_import_creates_a_missing_directory(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    file, new = tmp_path / "jobs", tmp_path / "missing" / "new"
    (old := tmp_path / "old").mkdir()
    open_directory(LocalFiles(), old).close()
    assert tubes(capsys, "import", file, "-b", new)[0] == 2
    assert not new.parent.exists(), "an import without a source must create nothing"

    assert tubes(capsys, "export", old, file)[0] == 0
    assert tubes(capsys, "import", file, "-b", new) == (0, f"0 jobs written to {new}, in 1 slots\n", "")
    assert tubes(capsys, "check", new)[0] == 0

    for unusable in (file, file / "new"):
        status, output, errors = tubes(capsys, "import", file, "-b", unusable)
        assert (status != 0, output) == (True, "")
        assert str(unusable) in errors


def test_invalid_input_is_reported_without_a_traceback(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    for arguments in (
        ("check", tmp_path),
        ("check", tmp_path / "new"),
        ("export", tmp_path, tmp_path / "file"),
        ("import", tmp_path, "-b", tmp_path),
        ("import", tmp_path / "new", "-b", tmp_path),
        ("show", "a", "-b", tmp_path),
    ):
        status, output, errors = tubes(capsys, *arguments)
        assert (status, output) == (2, "")
        assert errors.startswith(f"tenure tubes {arguments[0]}: ")
        assert str(tmp_path) in errors
    assert list(tmp_path.iterdir()) == []
