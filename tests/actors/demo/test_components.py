"""Unit tests of the demo: block reads, counting, fault injection and files that change."""

import os
import unicodedata
from pathlib import Path

import pytest
import trio

from actors import Inbox, System, open_system
from actors.demo._counts import MAX_TOKENS, TOKENS_PER_FILE, Counts, Sum, count_text
from actors.demo._errors import FileChanged, FileError
from actors.demo._files import BLOCK_SIZE, MAX_LINE_BYTES, list_files, open_file, read_block
from actors.demo._messages import Count, Counted, Failed, Read
from actors.demo._reader import MAX_ATTEMPTS, Reader
from actors.demo._worker import CrashPlan, InjectedCrash


def append(path: Path) -> None:
    with open(path, "ab") as file:
        file.write(b"more\n")


def blocks(root: Path, path: str) -> list[bytes]:
    file, block = open_file(root, path)
    found = [block]
    while sum(map(len, found)) < file.size:
        found.append(read_block(root, file, sum(map(len, found))))
    return found


@pytest.mark.parametrize(
    "line", [b"word\n", b"x" * 99 + b"\n", b"y" * (BLOCK_SIZE - 1) + b"\n", b"z" * (BLOCK_SIZE + 5) + b"\n"]
)
def test_blocks_split_at_line_boundaries(tmp_path: Path, line: bytes) -> None:
    content = line * (10 * BLOCK_SIZE // len(line) + 1) + b"the end"
    (tmp_path / "f").write_bytes(content)
    found = blocks(tmp_path, "f")
    whole = b"".join(found) == content  # apart, since pytest would show the difference
    assert whole
    assert len(found) > 1
    assert all(block.endswith(b"\n") for block in found[:-1])
    assert max(map(len, found)) <= max(BLOCK_SIZE, MAX_LINE_BYTES)


def test_a_line_that_is_too_long_is_read_in_parts(tmp_path: Path) -> None:
    content = b"x" * (MAX_LINE_BYTES + 10) + b"\nend\n"
    (tmp_path / "f").write_bytes(content)
    found = blocks(tmp_path, "f")
    whole = b"".join(found) == content
    assert whole
    assert len(found[0]) == MAX_LINE_BYTES


def test_a_file_that_changes_between_two_blocks_is_noticed(tmp_path: Path) -> None:
    (tmp_path / "f").write_bytes(b"word\n" * BLOCK_SIZE)
    file, block = open_file(tmp_path, "f")
    append(tmp_path / "f")
    with pytest.raises(FileChanged):
        read_block(tmp_path, file, len(block))
    os.truncate(tmp_path / "f", 10)
    with pytest.raises(FileChanged):
        read_block(tmp_path, file, len(block))


def test_only_regular_files_are_opened(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    for path in (".", "pipe"):
        with pytest.raises(FileError, match="no longer a regular file"):
            open_file(tmp_path, path)
    assert list_files(tmp_path).files == {}


def test_counts_of_parts_add_up_to_those_of_the_whole() -> None:
    lines = [f"def f{n}(): return spam{n % 5}\n" for n in range(100)]
    whole = Sum()
    whole.add(count_text("".join(lines).encode(), "python"))
    parts = Sum()
    for line in lines:
        parts.add(count_text(line.encode(), "python"))
    assert parts == whole
    assert whole.functions == whole.lines == 100
    assert len(whole.to_file_counts().tokens) <= TOKENS_PER_FILE


def test_a_sum_holds_a_bounded_number_of_tokens() -> None:
    total = Sum()
    total.add(Counts(0, 0, 0, {"often": 1_000_000}))
    for start in range(0, 2 * MAX_TOKENS, 10_000):
        total.add(Counts(0, 0, 0, {f"rare{n}": 1 for n in range(start, start + 10_000)}))
        assert len(total.tokens) <= MAX_TOKENS
    assert total.tokens["often"] == 1_000_000


def test_fault_plan_is_deterministic() -> None:
    def crashes(faults: CrashPlan) -> list[tuple[int, int]]:
        found = []
        for n in range(300):
            for attempt in (1, 2):
                try:
                    faults.maybe_fail(f"file{n}", attempt)
                except InjectedCrash:
                    found.append((n, attempt))
        return found

    assert crashes(CrashPlan(1, 0.1)) == crashes(CrashPlan(1, 0.1)) != crashes(CrashPlan(2, 0.1))
    assert 30 < len(crashes(CrashPlan(1, 0.1))) < 90
    assert set(crashes(CrashPlan(1, 0.1))) < set(crashes(CrashPlan(1, 0.2)))
    assert crashes(CrashPlan(1, 0)) == []
    assert len(crashes(CrashPlan(1, 1))) == 600


# -- the reader, with a log in use


async def read_log(system: System, root: Path, changes: int) -> Counted | Failed:
    """Return a reader's result for a file that is modified during its first `changes` attempts."""
    told: list[Counted | Failed] = []

    async def worker(inbox: Inbox[Count]) -> None:
        changed = 0
        async for msg in inbox:
            if msg.place.endswith(":0") and changed < changes:
                changed += 1
                append(root / "log")
            inbox.reply(msg, count_text(msg.text, msg.kind))

    async def tally(inbox: Inbox[Counted | Failed]) -> None:
        told.extend([msg async for msg in inbox])

    (root / "log").write_bytes(b"word\n" * BLOCK_SIZE)
    workers = await system.pool(worker, size=1)
    ref = await system.spawn(tally)
    reader = await system.spawn(Reader, root, workers, ref, trio.CapacityLimiter(1))
    await reader.ask(Read("log"))
    await ref.drain()
    (report,) = told
    return report


async def test_a_file_that_changes_while_it_is_read_is_read_again(tmp_path: Path) -> None:
    async with open_system() as system:
        report = await read_log(system, tmp_path, MAX_ATTEMPTS - 1)
    assert isinstance(report, Counted)
    assert report.counts.lines == BLOCK_SIZE + MAX_ATTEMPTS - 1
    assert report.file.size == (tmp_path / "log").stat().st_size


async def test_constantly_changing_file_fails(tmp_path: Path) -> None:
    async with open_system() as system:
        report = await read_log(system, tmp_path, MAX_ATTEMPTS)
    assert report == Failed("log", "changed while it was read")


@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("form", ["NFC", "NFD"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_counts_do_not_depend_on_how_a_file_was_saved(mark, form, ending) -> None:
    hindi = "\u0939\u093f\u0928\u094d\u0926\u0940"
    text = unicodedata.normalize(form, f"{mark}def a():{ending}def r\xe9sum\xe9():{ending}  {hindi}{ending}")
    assert count_text(text.encode(), "python") == Counts(3, 5, 2, {"r\xe9sum\xe9": 1, hindi: 1})
    assert count_text(mark.encode(), "python") == Counts(0, 0, 0, {})


@pytest.mark.parametrize("ending", [b"\r\n", b"\r"])
def test_blocks_end_with_a_whole_line_ending(tmp_path: Path, ending: bytes) -> None:
    lines = [b"a" * (BLOCK_SIZE - 1), *[b"some words"] * (MAX_LINE_BYTES // 5)]
    (tmp_path / "a.txt").write_bytes(ending.join(lines) + ending)
    found = blocks(tmp_path, "a.txt")
    assert all(block.endswith(ending) for block in found)
    assert [line for block in found for line in block.splitlines()] == lines
