"""Doing what a page of the documentation says, as its reader would: files are written, commands run, output compared.

A page has two kinds of blocks. One that follows "... `hello.py`:" is that file, in full. One of `console` is what a
terminal shows: `$ command`, what it prints, and `^C` where Ctrl-C is pressed, or `^\\` for the key that kills. It is
the first terminal, unless the line before it names another one; a block without a `$` goes on where the last one of
that terminal ended. `...` stands for anything, within a line or for whole lines, and so does a number with a decimal
point.

`python -m tests.project.tutorial_runner --bin VENV/bin` does the whole tutorial with the programs of another
environment, installations included.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs

from tests.examples.programs import LONGEST, environment, is_listening
from tools.conformance import ROOT

TUTORIAL: Final = sorted((ROOT / "docs/tutorial").glob("[0-9]*.md"))
TASKS: Final = [page for page in sorted((ROOT / "docs/howto").glob("*.md")) if "```console" in page.read_text()]
TERMINALS: Final = ("first", "second", "third", "fourth")
KEYS: Final = {"^C": signal.SIGINT, "^\\": signal.SIGQUIT}
PORTS: Final = ("11300", "7101", "7102", "7103", "2379", "2380", "8080")
"""Those that the tutorial uses; others may have them."""
SERVERS: Final = {"tenure tubes": "11300", "etcd": "2379", "TENURE_HEALTH_BIND": "8080"}
"""Commands that say nothing when they are ready, and where they listen then."""

BLOCK = re.compile(r"(?:^(?P<before>\S[^\n]*)\n\n)?^```(?P<language>\w+)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
FILE = re.compile(r"`([\w/.-]+\.\w+)`[^`]*:$")
INSTALL = re.compile(r"(source|pip install) .*")


@attrs.frozen
class File:
    """One that the reader writes."""

    name: str
    text: str


@attrs.frozen
class Show:
    """What is typed and read at a terminal."""

    terminal: str
    lines: Sequence[str]


def steps(page: Path) -> Iterator[File | Show]:
    """What a page says, in order."""
    for block in BLOCK.finditer(page.read_text()):
        before, text = block["before"] or "", block["text"]
        if block["language"] == "console":
            yield Show(next((each for each in TERMINALS if f"{each} terminal" in before), "first"), text.splitlines())
        else:
            name = FILE.search(before)
            if name is not None:
                yield File(name[1], text)


def write_files(page: Path, folder: Path) -> None:
    """Have all files of a page, without doing the rest."""
    for step in steps(page):
        if isinstance(step, File):
            (folder / step.name).write_text(step.text)


def follow(
    page: Path, folder: Path, ports: Mapping[str, str], programs: Path, *, installs: bool = False, ends: bool = True
) -> None:
    """Do what a page says, in a folder that has the files of the pages before it.

    `ports` has another port for each of `PORTS`; `programs` is the directory of `python`. Nothing is installed unless
    `installs`. At the end all that runs is killed, or with `ends` must have ended by itself.
    """

    def here(text: str) -> str:
        return re.sub("|".join(PORTS), lambda match: ports[match[0]], text)

    inner = {**environment(), **_etcd(ports), "PATH": f"{programs}:{os.environ['PATH']}", "PYTHONUNBUFFERED": "1"}
    with tempfile.TemporaryDirectory() as logs:
        terminals = {name: Terminal(name, folder, inner, Path(logs, name)) for name in TERMINALS}
        try:
            for step in steps(page):
                if isinstance(step, File):
                    (folder / step.name).write_text(here(step.text))
                else:
                    terminals[step.terminal].show([here(line) for line in step.lines], ports, installs)
            for terminal in terminals.values() if ends else ():
                terminal.finish()
        finally:
            for terminal in terminals.values():
                terminal.kill()


def _etcd(ports: Mapping[str, str]) -> dict[str, str]:
    """An etcd that is started without a word about its addresses listens at these."""
    client, peer = (f"http://127.0.0.1:{ports[port]}" for port in ("2379", "2380"))
    return {
        "ETCD_LISTEN_CLIENT_URLS": client,
        "ETCD_ADVERTISE_CLIENT_URLS": client,
        "ETCD_LISTEN_PEER_URLS": peer,
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
        "ETCD_INITIAL_CLUSTER": f"default={peer}",
    }


class Terminal:
    """Runs one command after the other."""

    def __init__(self, name: str, folder: Path, environment: Mapping[str, str], log: Path) -> None:
        self.name = name
        self._folder = folder
        self._environment = environment
        self._log = log
        self._process: subprocess.Popen[bytes] | None = None
        self._seen = 0
        self._skips = False
        """Whether the page has said `...` last."""

    def show(self, lines: Sequence[str], ports: Mapping[str, str], installs: bool) -> None:
        """One block: what is printed, between what is typed."""
        said: list[str] = []
        for line in lines:
            command, key = line.removeprefix("$ "), KEYS.get(line)
            if command == line and key is None:
                said.append(line)
                continue
            self.expect(said)
            said = []
            if key is not None:
                assert self._process is not None
                os.killpg(self._process.pid, key)
            elif installs or not INSTALL.fullmatch(command):
                self.start(command)
                self.wait_for_server(command, ports)
        self.expect(said)

    def start(self, command: str) -> None:
        """When the command before has ended, and has said nothing more."""
        self.finish()
        with self._log.open("wb") as output:
            self._process = subprocess.Popen(
                ["bash", "-c", command],
                cwd=self._folder, env=self._environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                process_group=0, preexec_fn=_take_keys,
            )  # fmt: skip
        self._seen = 0
        self._skips = INSTALL.fullmatch(command) is not None  # pages leave out what these say

    def wait_for_server(self, command: str, ports: Mapping[str, str]) -> None:
        """A reader takes longer to go to the next terminal than a server to start."""
        port = next((port for name, port in SERVERS.items() if command.startswith(name)), None)
        while port is not None and not self.has_ended and not is_listening(int(ports[port])):
            time.sleep(0.01)

    def expect(self, lines: Sequence[str]) -> None:
        """Wait until these lines are printed."""
        if not lines:
            return
        wanted = re.compile(pattern(["..."] * self._skips + [*lines]))
        given_up = time.monotonic() + LONGEST
        while True:
            over = self.has_ended or time.monotonic() > given_up
            match = wanted.match(self.unread)
            if match is not None:
                break
            said = "\n".join(lines)
            assert not over, f"{self.name} terminal: the page says\n{said}\n\nand there is\n{self.unread}"
            time.sleep(0.01)
        self._seen += match.end()
        self._skips = lines[-1] == "..."

    def finish(self) -> None:
        """Wait until the command has ended, which must have said no more than the page."""
        if self._process is not None:
            self._process.wait(LONGEST)
            assert self._skips or not self.unread, f"{self.name} terminal: the page leaves out\n{self.unread}"

    def kill(self) -> None:
        if not self.has_ended and self._process is not None:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()

    @property
    def has_ended(self) -> bool:
        return self._process is None or self._process.poll() is not None

    @property
    def unread(self) -> str:
        return self._log.read_text()[self._seen :]


def pattern(lines: Sequence[str]) -> str:
    """A regular expression for output."""

    def of(line: str) -> str:
        exact = re.escape(line).replace(r"\.\.\.", r"[^\n]*")
        return re.sub(r"\d+\\\.\d+", r"\\d+[.]\\d+", exact) + r"\n"

    return "".join(r"(?:[^\n]*\n)*?" if line == "..." else of(line) for line in lines)


def _take_keys() -> None:
    for key in KEYS.values():
        signal.signal(key, signal.SIG_DFL)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.project.tutorial_runner", description="Follow the tutorial.")
    add = parser.add_argument
    add("--bin", type=Path, default=Path(sys.executable).parent, help="where python, pip and tenure are")
    add("--folder", type=Path, help="an empty directory (default: a temporary one)")
    options = parser.parse_args()
    folder = options.folder or Path(tempfile.mkdtemp(prefix="tenure-tutorial-"))
    for page in TUTORIAL:
        follow(page, folder, {port: port for port in PORTS}, options.bin.absolute(), installs=True)
        print("done:", page.name, flush=True)


if __name__ == "__main__":
    main()
