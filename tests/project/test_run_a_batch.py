"""The programs of the guide to batches, as real processes. Status 0 must mean that every item was done.

A named pipe is an item that takes as long as the test wants: a member reads it until the test closes the other end.
"""

import gzip
import hashlib
import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from tests._polling import wait_for
from tests._subprocess import ROOT, Child
from tests.project.tutorial_runner import write_files

pytestmark = pytest.mark.system

MEMBERS = 4
STATUSES = {signal.SIGTERM: 143, signal.SIGINT: -signal.SIGINT}
either_signal = pytest.mark.parametrize("number", STATUSES, ids=lambda number: number.name)
either_script = pytest.mark.parametrize("script", ["compress.py", "checksums.py"])


@pytest.fixture(autouse=True)
def _in_the_guides_folder(tmp_path, monkeypatch):
    write_files(ROOT / "docs/howto/run-a-batch.md", tmp_path)
    monkeypatch.chdir(tmp_path)


def files(count):
    names = [f"file{number}" for number in range(count)]
    for name in names:
        Path(name).write_text(name)
    return names


def pipes(count):
    names = [f"pipe{number}" for number in range(count)]
    for name in names:
        os.mkfifo(name)
    return names


def hold(pipe):
    """Wait until a member has opened the pipe, and return the descriptor of its other end."""

    def connect():
        try:
            return os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)
        except OSError:
            return None

    return wait_for(connect)


def release(pipe, descriptor):
    os.write(descriptor, pipe.encode())
    os.close(descriptor)


def children_of(batch):
    threads = Path(f"/proc/{batch.process.pid}/task")
    with suppress(OSError):  # A thread has ended.
        return [int(number) for each in threads.glob("*/children") for number in each.read_text().split()]
    return []


def is_member(process):
    """An import can also start a process, such as ldconfig."""
    with suppress(OSError):
        return b"_boot.py" in Path(f"/proc/{process}/cmdline").read_bytes()
    return False


def reader_of(pipe, batch):
    def has_opened(member):
        with suppress(OSError):  # It has closed a descriptor.
            return any(link.samefile(pipe) for link in Path(f"/proc/{member}/fd").iterdir())
        return False

    return wait_for(lambda: next(filter(has_opened, children_of(batch)), None))


def start(script, *names):
    return Child(script, *names, cwd=Path.cwd(), fork=False, process_group=0)


def signal_all(batch, number):
    """Signal the whole process group, as a terminal does."""
    os.killpg(batch.process.pid, number)


def wait_for_shutdown(batch):
    wait_for(lambda: "Press Ctrl-C again to cancel" in "".join(batch.errors))


def done(script):
    """Return the items that have a result, and check each result. The content of an item is its name."""
    if script == "compress.py":
        results = {path.stem: gzip.decompress(path.read_bytes()) for path in Path().glob("*.gz")}
        assert results == {name: name.encode() for name in results}
        return set(results)
    output = Path("checksums.txt")
    results = dict(line.split()[::-1] for line in output.read_text().splitlines()) if output.exists() else {}
    assert results == {name: hashlib.sha256(name.encode()).hexdigest() for name in results}
    return set(results)


@either_script
def test_hundreds_of_items_are_all_done(script):
    names = files(500)
    with start(script, *names) as batch:
        status, _, errors = batch.finish()
    assert (status, errors, done(script)) == (0, "", set(names))


@either_script
@either_signal
def test_a_signal_while_the_pool_starts_is_no_success(script, number):
    with start(script, *pipes(MEMBERS)) as batch:
        wait_for(lambda: any(map(is_member, children_of(batch))))
        signal_all(batch, number)
        status, _, errors = batch.finish()
    assert (status, done(script)) == (STATUSES[number], set()), errors
    assert errors.count("Traceback") == (number == signal.SIGINT), errors  # Python's own, for the KeyboardInterrupt


@either_script
def test_ctrl_c_finishes_the_running_items_and_starts_no_others(script):
    running = pipes(MEMBERS)
    with start(script, *running, *files(20)) as batch:
        descriptors = [*map(hold, running)]
        signal_all(batch, signal.SIGINT)
        wait_for_shutdown(batch)
        for each in zip(running, descriptors, strict=True):
            release(*each)
        status, _, errors = batch.finish()
    assert (status, done(script)) == (-signal.SIGINT, set(running)), errors
    assert "is handling" in errors
    assert "NOT HEALTHY" not in errors


@either_script
def test_sigterm_finishes_the_running_items_and_is_no_success(script):
    running = pipes(MEMBERS)
    with start(script, *running, *files(1000)) as batch:
        descriptors = [*map(hold, running)]
        signal_all(batch, signal.SIGTERM)
        for each in zip(running, descriptors, strict=True):
            release(*each)
        status, _, errors = batch.finish()
    assert (status, errors) == (143, "")
    assert set(running) <= done(script)
    assert len(done(script)) < 1000


@either_script
def test_a_second_ctrl_c_ends_the_running_items(script):
    (pipe,) = pipes(1)
    with start(script, pipe) as batch:
        descriptor = hold(pipe)
        signal_all(batch, signal.SIGINT)
        wait_for_shutdown(batch)
        signal_all(batch, signal.SIGINT)
        status, _, errors = batch.finish()  # The member shares the pipes of the output, so it has ended too.
        os.close(descriptor)
    assert status in (-signal.SIGINT, 70), errors  # 70 if a loaded machine delays the cleanup
    assert done(script) == set()


@either_script
def test_a_killed_member_fails_the_batch_and_its_item_is_named(script):
    (pipe,), names = pipes(1), files(20)
    with start(script, pipe, *names) as batch:
        descriptor = hold(pipe)
        os.kill(reader_of(pipe, batch), signal.SIGKILL)
        status, output, errors = batch.finish()
        os.close(descriptor)
    assert status == 1
    if script == "compress.py":
        assert "failed at item 0: PosixPath('pipe0')" in errors
    else:
        assert ("skipped pipe0" in output, done(script)) == (True, set(names))


def start_crawl(pages, seconds):
    script = Path("crawl.py")
    script.write_text(script.read_text().replace("% 30", f"% {pages}").replace("sleep(0.2)", f"sleep({seconds})"))
    return start("crawl.py")


def test_a_crawl_of_thousands_of_pages_is_complete():
    with start_crawl(3000, 0.001) as crawl:
        status, output, errors = crawl.finish()
    assert (status, errors) == (0, "")
    assert output.endswith("visited 3000 of 3000 pages\nthe crawl is complete\n")


@either_signal
def test_an_interrupted_crawl_is_not_complete(number):
    with start_crawl(100_000, 0.2) as crawl:
        crawl.read_line()
        signal_all(crawl, number)
        status, output, errors = crawl.finish()
    assert (status, "complete" in output) == (STATUSES[number], False), errors
    assert "visited" in output  # from its stopping hook


def test_a_script_without_the_main_guard_says_so():
    script = Path("compress.py")
    script.write_text(script.read_text().replace('if __name__ == "__main__":', "if True:"))
    with start("compress.py", *files(1)) as batch:
        status, _, errors = batch.finish()
    assert (status, done("compress.py")) == (1, set())
    assert '__name__ == "__main__"' in errors


@pytest.mark.parametrize(("address", "expected"), [("bob@example.com", 0), ("bob", 1)])
def test_the_status_of_a_batch_of_jobs_says_whether_all_have_succeeded(address, expected):
    with Child("mail.py", "ada@example.com", address, cwd=Path.cwd()) as process:
        status, _, errors = process.finish()
    assert (status, "mails failed: 1" in errors) == (expected, bool(expected)), errors
