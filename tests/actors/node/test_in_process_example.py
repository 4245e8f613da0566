"""The docstring example of `in_process` runs as a script, because the child process must import its actor."""

import pytest

from actors.node import in_process
from tests._subprocess import collect, start
from tests.project.test_docstring_examples import example_of


@pytest.mark.system
def test_docstring_example_runs_as_a_script(tmp_path) -> None:
    script = tmp_path / "example.py"
    script.write_text(example_of(in_process))
    assert collect(start(str(script), fork=False)) == (0, "", "")
