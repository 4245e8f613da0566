"""`tenure demo --full` end to end."""

import json
import os
import re
import signal
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests._subprocess import collect, start
from tests.actors.demo.test_demo import assert_refused
from tests.examples.programs import demo


@pytest.fixture
def root(tmp_path):
    for name in ["a", "b\nc", os.fsdecode(b"d\xff"), *"efghij"]:
        (tmp_path / name).write_bytes(os.fsencode(name))
    return tmp_path


def read_until(process, text):
    lines = ""
    while text not in lines:
        line = process.stderr.readline()
        assert line, lines
        lines += line
    return lines


def test_invalid_arguments(tmp_path):
    assert_refused(demo("--full", tmp_path), "contains no files")
    assert_refused(demo("--full", tmp_path / "missing"), "No such file")
    assert_refused(demo("--full", "--fresh"), "--fresh applies only to the word count")


@pytest.mark.system
@pytest.mark.parametrize("like_macos", [False, True])
def test_every_file_is_verified_after_the_only_worker_is_killed(root, tmp_path_factory, monkeypatch, like_macos):
    if like_macos:  # Without F_SETSIG, a shell watches the lifeline of each child process.
        folder = tmp_path_factory.mktemp("site")
        (folder / "sitecustomize.py").write_text("import fcntl; vars(fcntl).pop('F_SETSIG', None)")
        monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)
    status, output, errors = demo("--full", root, "--workers", "1", "--json", fork=False if like_macos else None)
    assert status == 0, errors
    result = json.loads(output)
    assert (result["files"], result["recorded"], result["verified"], result["failed"]) == (9, 9, 9, {})
    for event in (f"kill -9 {result['killed']}", f"worker {result['killed']} expired", "Replacement", "Redelivered"):
        assert event in errors


@pytest.mark.system
def test_changed_and_deleted_files_fail_verification(root):
    process = start("-m", "actors.cli", "demo", "--full", root, "--workers", "1")
    read_until(process, "kill -9")
    (root / "a").write_text("changed")
    (root / "j").unlink()
    status, output, _ = collect(process)
    assert status == 1
    assert "7 of 9 files verified" in output
    assert "'a': checksum mismatch" in output
    assert "'j': unreadable" in output


@pytest.mark.system
@pytest.mark.parametrize("force", [False, True])
def test_interrupt_leaves_no_process_or_file(root, force):
    process = start("-m", "actors.cli", "demo", "--full", root, "--workers", "2", "--pace", "1000")
    try:
        lines = read_until(process, "holds a lease") + read_until(process, "holds a lease")
        with closing(HTTPConnection(re.search(r"http://(\S+)", lines)[1])) as connection:
            connection.request("GET", "/")
            with connection.getresponse() as response:
                assert response.status == 200
    finally:
        process.send_signal(signal.SIGINT)
    if force:
        read_until(process, "Ctrl-C again")
        process.send_signal(signal.SIGINT)
    status, output, errors = collect(process)
    assert status == 130, errors
    assert "Stopped before verification" in output
    assert force or "healthy, completed" in output
    assert not os.path.exists(re.search(r"sqlite:(.+)/", lines)[1])
    for pid in re.findall(r"Worker (\d+)", lines):
        with pytest.raises(ProcessLookupError):
            os.kill(int(pid), 0)
