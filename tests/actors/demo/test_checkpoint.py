"""Demo checkpoints: atomic writes and corruption detection."""

import json
import os
import zlib
from pathlib import Path

import pytest

from actors.demo import DemoError
from actors.demo._checkpoint import FORMAT, Checkpoint, load, save
from actors.demo._counts import Counts
from actors.demo._files import File
from actors.demo._messages import Counted
from tests.actors.demo.test_demo import assert_refused
from tests.examples.programs import demo, plant

CHECKPOINT = Checkpoint(
    root="/somewhere",
    counted={
        "a/b.py": Counted(File("a/b.py", 12, 1_700_000_000_123_456_789), "python", Counts(3, 7, 1, {"self": 2})),
        "caf\udce9.txt": Counted(File("caf\udce9.txt", 0, 0), "text", Counts(0, 0, 0, {})),
    },
    failed={"c.log": "changed while it was read"},
)


def test_round_trip(tmp_path: Path) -> None:
    file = tmp_path / "c"
    assert load(file) is None
    save(file, CHECKPOINT)
    assert load(file) == CHECKPOINT
    save(file, Checkpoint("/elsewhere", finished=True))
    assert load(file) == Checkpoint("/elsewhere", finished=True)
    assert [path.name for path in tmp_path.iterdir()] == ["c"]


def test_truncation_and_bit_flips_are_detected(tmp_path: Path) -> None:
    file = tmp_path / "c"
    save(file, CHECKPOINT)
    whole = file.read_bytes()
    for place in range(len(whole)):
        for damaged in (whole[:place], whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1 :]):
            file.write_bytes(damaged)
            with pytest.raises(DemoError, match="the file was not modified"):
                load(file)


@pytest.mark.parametrize("step", ["open", "fsync", "rename"])
def test_failed_save_preserves_previous_checkpoint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str) -> None:
    def fail(*_: object) -> None:
        raise OSError(28, "No space left on device")

    file = tmp_path / "c"
    save(file, CHECKPOINT)
    with monkeypatch.context() as patch:
        patch.setattr(f"os.{step}", fail)
        with pytest.raises(DemoError, match=r"No space left on device.*free space"):
            save(file, Checkpoint("/elsewhere"))
    assert load(file) == CHECKPOINT
    assert [path.name for path in tmp_path.iterdir()] == ["c"]


def test_file_and_directory_are_synced_around_the_replacement(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[str] = []
    fsync, replace = os.fsync, os.rename

    def note_fsync(fd: int) -> None:
        steps.append("directory" if os.path.isdir(f"/proc/self/fd/{fd}") else "file")
        fsync(fd)

    def note_replace(old: Path, new: Path) -> None:
        steps.append("replace")
        replace(old, new)

    monkeypatch.setattr(os, "fsync", note_fsync)
    monkeypatch.setattr(os, "rename", note_replace)
    save(tmp_path / "c", CHECKPOINT)
    assert steps == ["file", "replace", "directory"]


# -- through the CLI


def newer() -> bytes:
    text = json.dumps({"name": "tenure-demo-checkpoint", "format": FORMAT + 1, "by": "means unknown"})
    return text.encode() + b"\n\xff\xfe\n"


def of_another_directory() -> bytes:
    text = json.dumps({"root": "/elsewhere", "finished": False, "counted": [], "failed": {}}).encode() + b"\n"
    head = {"name": "tenure-demo-checkpoint", "format": FORMAT, "length": len(text), "crc32": zlib.crc32(text)}
    return json.dumps(head).encode() + b"\n" + text


@pytest.mark.parametrize("fresh", [(), ("--fresh",)], ids=["", "fresh"])
@pytest.mark.parametrize(
    ("content", "words"),
    [
        (b"", "is corrupt or not a checkpoint"),
        (b"Dear diary,\n", "is corrupt or not a checkpoint"),
        (b"{}\n{}\n", "is corrupt or not a checkpoint"),
        (b"[" * 999, "is corrupt or not a checkpoint"),
        (of_another_directory()[:-9], "is corrupt or not a checkpoint"),
        (newer(), f"has format {FORMAT + 1}, and this version reads up to {FORMAT}"),
    ],
    ids=["empty", "text", "JSON", "nested", "torn", "newer"],
)
def test_invalid_checkpoint_is_rejected_unmodified(
    tmp_path: Path, content: bytes, words: str, fresh: tuple[str, ...]
) -> None:
    root = plant(tmp_path / "root", {"a.txt": "word\n"})
    file = tmp_path / "c"
    file.write_bytes(content)
    assert_refused(demo(root, "--checkpoint", file, *fresh), str(file), words, "the file was not modified")
    assert file.read_bytes() == content
    assert sorted(path.name for path in tmp_path.iterdir()) == ["c", "root"]


def test_checkpoint_of_other_directory_requires_fresh(tmp_path: Path) -> None:
    root = plant(tmp_path / "root", {"a.txt": "word\n"})
    file = tmp_path / "c"
    file.write_bytes(of_another_directory())
    assert_refused(demo(root, "--checkpoint", file), "belongs to /elsewhere", "--fresh")
    assert file.read_bytes() == of_another_directory()
    assert demo(root, "--checkpoint", file, "--fresh")[0] == 0


def test_checkpoint_must_be_regular_file(tmp_path: Path) -> None:
    root = plant(tmp_path / "root", {"a.txt": "word\n"})
    os.mkfifo(tmp_path / "pipe")
    assert_refused(demo(root, "--checkpoint", tmp_path), "is not a regular file")
    assert_refused(demo(root, "--checkpoint", tmp_path / "pipe"), "is not a regular file")
    assert_refused(demo(root, "--checkpoint", root / "a.txt" / "c"), "Not a directory")
