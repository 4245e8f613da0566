"""The word index example, with real processes."""

import os
import re
import signal
import sqlite3
from contextlib import closing, suppress

import pytest

from tests._polling import wait_for
from tests._subprocess import Child

from .programs import children_of, plant

pytestmark = pytest.mark.system


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "texts").mkdir()
    return (tmp_path / "texts").resolve()


def indexing(folder):
    return Child("-m", "examples.word_index", folder, "--database", folder.with_name("words.db"), fork=False)


def stored(folder):
    """Return the word counts of each saved file, by its name."""
    with closing(sqlite3.connect(folder.with_name("words.db"), timeout=30)) as database:
        files = {path: {} for (path,) in database.execute("SELECT path FROM files")}
        for path, word, count in database.execute("SELECT * FROM words"):
            files[path][word] = count
    return {path.removeprefix(f"{folder}/"): words for path, words in files.items()}


def plant_numbered(folder, count, lines):
    plant(folder, {f"{number}.txt": f"file {number}\n" + "one two two\n" * lines for number in range(count)})
    return {f"{number}.txt": {"file": 1, str(number): 1, "one": lines, "two": 2 * lines} for number in range(count)}


def has_saved(folder):
    with closing(sqlite3.connect(folder.with_name("words.db"), timeout=30)) as database:
        return database.execute("SELECT count(*) FROM files").fetchone()[0] > 0


def test_files_as_people_save_them_are_counted_or_named(folder):
    text = "Café au lait,\ncafé\n"
    good = {
        "plain.txt": text,
        "WINDOWS.TXT": text.replace("\n", "\r\n").encode("utf-8-sig"),
        "deep/er/old mac.md": text.replace("\n", "\r").rstrip(),
        "decomposed [red].txt": text.replace("é", "e\u0301").replace(" ", "\u00a0"),
    }
    bad = {
        "ansi.txt": text.encode("cp1252"),
        "unicode.txt": text.encode("utf-16"),
        "no mark.txt": "cafe".encode("utf-16-le"),
        "cut off.txt": b"word\n" * 500_000 + b"\xc3",
        "one line.txt": "word " * 500_000,
        os.fsdecode(b"\xff.txt"): text,
    }
    plant(folder, good | bad | {"empty.txt": "", "photo.jpg": b"\xff"})
    os.mkfifo(folder / "pipe.txt")
    (folder / "dangling.txt").symlink_to("missing")
    with indexing(folder) as child:
        status, output, errors = child.finish()
    assert status == 1
    assert stored(folder) == dict.fromkeys(good, {"café": 2, "au": 1, "lait": 1}) | {"empty.txt": {}}  # noqa: RUF024
    skipped = [f"skipped {str(folder / name)!r}" for name in (*bad, "pipe.txt", "dangling.txt")]
    assert sorted(line.partition(": ")[0] for line in errors.splitlines()) == sorted(skipped)
    assert errors.count("it is not UTF-8 text") == 4
    assert "100%" in output
    assert "saved 5 of 13 files" in output


@pytest.mark.parametrize("count", [300, 3000])
def test_every_file_is_saved(folder, count):
    expected = plant_numbered(folder, count, 10)
    with indexing(folder) as child:
        status, output, errors = child.finish()
    assert (status, errors) == (0, "")
    assert f"saved {count} of {count} files" in output
    assert stored(folder) == expected


def test_the_file_of_a_killed_process_is_read_again_and_counted_once(folder):
    def is_in_the_middle_of_a_file(pid):
        with suppress(OSError):
            for number in os.listdir(f"/proc/{pid}/fd"):
                if os.readlink(f"/proc/{pid}/fd/{number}").endswith(".txt"):
                    with open(f"/proc/{pid}/fdinfo/{number}") as info:
                        return 2_100_000 < int(info.readline().split()[1]) < 5_000_000
        return False

    expected = plant_numbered(folder, 3, 700_000)
    with indexing(folder) as child:
        child.read_line()
        readers = children_of(child.process.pid)
        os.kill(wait_for(lambda: next(filter(is_in_the_middle_of_a_file, readers), None), poll=0.002), signal.SIGKILL)
        status, _, errors = child.finish()
    assert (status, errors.count("the process that was reading")) == (0, 1), errors
    assert stored(folder) == expected


def test_sigterm_saves_only_whole_files_says_how_many_and_a_second_run_completes(folder):
    expected = plant_numbered(folder, 600, 3000)
    with indexing(folder) as child:
        child.read_line()
        readers = children_of(child.process.pid)
        wait_for(lambda: has_saved(folder))
        child.signal(signal.SIGTERM)
        status, output, errors = child.finish()
    saved = stored(folder)
    assert status == 128 + signal.SIGTERM, errors
    assert "Traceback" not in errors
    assert 0 < len(saved) == int(re.search(r"saved (\d+) of 600 files", output)[1]) < 600
    assert saved.items() <= expected.items()
    assert not any(os.path.exists(f"/proc/{pid}") for pid in readers)
    with indexing(folder) as child:
        assert child.finish()[0] == 0
    assert stored(folder) == expected


def test_a_database_that_refuses_a_batch_ends_the_run_with_an_error(folder):
    plant_numbered(folder, 500, 1)
    with closing(sqlite3.connect(folder.with_name("words.db"))) as database:
        database.execute("CREATE TABLE files (path TEXT PRIMARY KEY CHECK (path NOT LIKE '%/250.txt'), words INTEGER)")
    with indexing(folder) as child:
        status, output, errors = child.finish()
    assert status == 1
    assert re.search(r"^cannot write .*words\.db: CHECK constraint failed", errors, re.MULTILINE), errors
    assert f"saved {len(stored(folder))} of 500 files" in output
