"""`tenure tubes` imports no slow module before it opens its socket.

The test suites of beanstalkd client libraries start the server and connect after only 0.1 s.
"""

import json

import pytest

from actors.tubes._datadir._directory import open_directory
from lifecycle import LocalFiles
from tests._subprocess import collect, start

pytestmark = pytest.mark.system

PROGRAM = """
import argparse, os, runpy, socket, sys

needed = set(sys.modules)

def exit_on_bind(event, _):
    if event == "socket.bind":
        modules = sorted(set(sys.modules) - needed)
        import json
        print(json.dumps(modules), flush=True)
        os._exit(0)

sys.addaudithook(exit_on_bind)
"""

SCRIPT = "from _tenure.script import main; main()"
MODULE = "runpy.run_module('actors.cli', run_name='__main__')"

NEVER_NEEDED = {"trio", "leases", "transport", "logging", "decimal", "encodings.idna"}
ONLY_FOR_EXISTING_DATA = {"attrs", "typing", "pathlib", "shutil", "textwrap"}


def loaded_at_bind(entry_point: str, *flags: str) -> set[str]:
    """Return the imported modules."""
    status, output, errors = collect(start("-c", PROGRAM + entry_point, "tubes", "-l", "127.0.0.1", "-p", "0", *flags))
    assert (status, errors) == (0, "")
    modules = json.loads(output)
    assert "actors.tubes._listen" in modules
    return set(modules)


@pytest.mark.parametrize("entry_point", [SCRIPT, MODULE], ids=["script", "module"])
def test_socket_is_bound_before_slow_imports(entry_point: str, tmp_path) -> None:
    modules = loaded_at_bind(entry_point, "-b", str(tmp_path), "-f", "0", "-s", "1Mi", "-V", "--slots", "4")
    assert modules & (NEVER_NEEDED | ONLY_FOR_EXISTING_DATA) == set()


def test_existing_data_is_checked_without_trio(tmp_path) -> None:
    open_directory(LocalFiles(), tmp_path).close()
    modules = loaded_at_bind(SCRIPT, "-b", str(tmp_path))
    assert "actors.tubes._datadir._directory" in modules
    assert modules & NEVER_NEEDED == set()
