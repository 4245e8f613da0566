"""An application's module that shadows a Tenure package is reported by name and path."""

import pytest

from tests.examples.programs import python

SCRIPT = "import sys; from _tenure.script import main; sys.exit(main())"


@pytest.mark.parametrize(
    ("file", "program"),
    [
        ("lifecycle.py", "import actors"),
        ("lifecycle.py", "import transport"),
        ("lifecycle/__init__.py", "import leases"),
        ("leases.py", "import actors.keepalive"),
        ("leases.py", "from actors.mq import open_channels"),
        ("transport.py", "from actors.tubes import TubeClient"),
        ("actors.py", SCRIPT),
    ],
)
def test_import_error_names_the_module(tmp_path, file, program):
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).touch()
    status, _, errors = python("-c", program, folder=tmp_path)
    assert status != 0
    assert f"at {tmp_path / file} shadows Tenure's package" in errors.splitlines()[-1]


@pytest.mark.parametrize("name", ["actors", "lifecycle", "transport"])
def test_run_names_the_module(tmp_path, name):
    (tmp_path / f"{name}.py").write_text("async def main(system): pass\n")
    status, _, errors = python("-P", "-c", SCRIPT, "run", f"{name}:main", "--page", "0", folder=tmp_path)
    assert status == 2, errors
    assert errors.count(f"{name!r} at {tmp_path / name}.py shadows") == 1


def test_a_checkout_beside_an_installation_is_not_reported(tmp_path):
    for file in "_tenure/shadowing.py", "transport/__init__.py":
        (tmp_path / file).parent.mkdir()
        (tmp_path / file).touch()
    (tmp_path / "service.py").write_text("async def main(): pass\n")
    status, _, errors = python("-P", "-c", SCRIPT, "run", "service:main", folder=tmp_path)
    assert status == 2
    assert "invalid signature" in errors
    assert "shadows" not in errors


@pytest.mark.system
def test_package_that_is_not_needed_can_be_shadowed(tmp_path):
    (tmp_path / "leases.py").write_text("async def main(system): pass\n")
    status, _, errors = python("-P", "-c", SCRIPT, "run", "leases:main", "--page", "0", folder=tmp_path)
    assert status == 0, errors
