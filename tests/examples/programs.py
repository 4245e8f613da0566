"""Helpers that run programs, generate input for the demo, and check its results."""

import json
import re
import socket
import subprocess
from collections import Counter
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests._polling import wait_for
from tests._ports import free_port
from tests._scale import scaled
from tests._subprocess import TIMEOUT, collect, environment, start
from tools.conformance import ROOT


@contextmanager
def tube_server(command: Sequence[str] = ("tubes", "--in-memory")) -> Generator[int]:
    """Run `tenure tubes` on a free port, and yield the port."""
    port = free_port()
    with start("-m", "actors.cli", *command, "-p", str(port)) as process:
        try:
            until(lambda: is_listening(port), process)
            yield port
        finally:
            process.terminate()


def is_listening(port: int) -> bool:
    """Return whether a loopback port accepts connections."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def children_of(pid: int) -> list[int]:
    """Return the IDs of the child processes of a process."""
    found = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            if int(path.read_text().rpartition(")")[2].split()[1]) == pid:
                found.append(int(path.parent.name))
    return found


def run(*command: str | Path) -> tuple[int, str, str]:
    """Run a command, and return its exit status, stdout and stderr."""
    done = subprocess.run(
        command, cwd=ROOT, env=environment(), text=True, capture_output=True, timeout=TIMEOUT, check=False
    )
    return done.returncode, done.stdout, done.stderr


def python(*arguments: str | Path, folder: Path = ROOT, fork: bool | None = None) -> tuple[int, str, str]:
    """Run `python ARGUMENTS` to completion. See `start` for `fork`."""
    return collect(start(*arguments, cwd=folder, fork=fork))


def example(*arguments: str | Path, folder: Path = ROOT) -> tuple[int, str, str]:
    """Run a program that users copy. A full run does not fork it, because that could hide a missing import."""
    return python(*arguments, folder=folder, fork=scaled(True, False))


def demo(*arguments: str | Path, fork: bool | None = None) -> tuple[int, str, str]:
    """Run `tenure demo ARGUMENTS` to completion."""
    return python("-m", "actors.cli", "demo", *arguments, fork=fork)


def until(condition: Callable[[], object], process: subprocess.Popen[str]) -> None:
    """Wait until the condition holds, while the process runs."""

    def holds() -> bool:
        if condition():
            return True
        assert process.poll() is None, f"the program has ended: {collect(process)}"
        return False

    wait_for(holds, poll=0.005)


def counted(checkpoint: Path) -> int:
    """Return the number of files in the checkpoint, or -1 if it does not exist."""
    return len(body(checkpoint)["counted"]) if checkpoint.exists() else -1


def body(checkpoint: Path) -> dict[str, Any]:
    """Parse a checkpoint's JSON body."""
    data: dict[str, Any] = json.loads(checkpoint.read_bytes().splitlines()[1])
    return data


# -- input


def plant(root: Path, files: Mapping[str, str | bytes]) -> Path:
    for name, content in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return root


def many_files(root: Path, count: int = 120) -> Path:
    """Create `count` distinct files of several types under `root`."""
    files = {}
    for n in range(count):
        suffix = ("py", "log", "txt", "rst", "json")[n % 5]
        lines = [f"def function_{n}_{i}(self): return word{i % 7} or other * {i}" for i in range(n % 23)]
        files[f"part{n % 3}/file{n:03}.{suffix}"] = "\n".join(["Kopf", *lines, "ohne Ende" if n % 2 else ""])
    return plant(root, files)


# -- reference implementation

SUFFIXES = {
    **dict.fromkeys(("py", "pyi"), "python"),
    **dict.fromkeys(("txt", "rst", "md"), "text"),
    **dict.fromkeys(("log",), "log"),
    **dict.fromkeys(("json", "toml", "cfg", "ini", "xml", "csv", "yaml"), "data"),
}


def plain_count(root: Path) -> tuple[dict[str, dict[str, int]], Counter[str]]:
    """Compute the demo's totals and token counts sequentially."""
    kinds: dict[str, dict[str, int]] = {}
    tokens: Counter[str] = Counter()
    for path in sorted(root.rglob("*")):
        if not path.is_file():
            continue
        data = path.read_bytes()
        text = data.decode("utf-8", errors="replace")
        kind = SUFFIXES.get(path.suffix[1:].lower(), "other")
        words = re.findall(r"\w+", text)
        if b"\0" in data:
            kind, text, words = "binary", "", []
        functions = re.findall(r"(?m)^[ \t]*(?:async[ \t]+)?def[ \t]+\w", text) if kind == "python" else []
        total = kinds.setdefault(kind, dict.fromkeys(("files", "bytes", "lines", "words", "functions"), 0))
        total["files"] += 1
        total["bytes"] += len(data)
        total["lines"] += len(text.split("\n")) - (text.endswith("\n") or not text)
        total["words"] += len(words)
        total["functions"] += len(functions)
        own = Counter(word for word in words if len(word) > 3 and word[0].isalpha())
        tokens.update(dict(sorted(own.items(), key=lambda item: (-item[1], item[0]))[:16]))
    return kinds, tokens


def assert_counted(result: dict[str, Any], root: Path) -> None:
    """Assert that the output of `tenure demo --json` matches the reference implementation."""
    kinds, tokens = plain_count(root)
    assert result["kinds"] == kinds
    expected = sorted(tokens.items(), key=lambda item: (-item[1], item[0]))[:10]
    assert list(result["tokens"].items()) == expected
    assert result["files"]["counted"] == sum(kind["files"] for kind in kinds.values())
    assert result["finished"]
