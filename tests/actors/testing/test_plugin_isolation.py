"""The pytest plugin leaves suites that do not use Tenure alone."""

import pytest

from tests.actors.testing.test_fixtures import run_pytest

ENTRY_POINT = ("--disable-plugin-autoload", "-p", "_tenure.pytest_plugin")
OWN_FIXTURES = """
import pytest

@pytest.fixture
def actor_system(): return "mine"

@pytest.fixture
def inline_dispatch(): return "mine"
"""
OWN_TESTS = """
import pytest
import actors, leases, lifecycle, transport

def test_own(actor_system, inline_dispatch, request):
    assert actor_system == inline_dispatch == actors.MINE == lifecycle.MINE == "mine"
    assert not request.node.own_markers

@pytest.mark.parametrize("actor_system_both", [1])
def test_parameter(actor_system_both):
    assert actor_system_both == 1
"""


@pytest.mark.parametrize(("module", "options"), [("conftest", ()), ("earlier", ("-p", "earlier"))])
def test_suite_keeps_its_own_modules_and_fixtures(tmp_path, module, options):
    for name in ("actors", "leases", "lifecycle", "transport"):
        (tmp_path / f"{name}.py").write_text("MINE = 'mine'\n")
    (tmp_path / f"{module}.py").write_text(OWN_FIXTURES)
    (tmp_path / "test_it.py").write_text(OWN_TESTS)
    result = run_pytest(tmp_path, *options, *ENTRY_POINT, ini="")
    assert "2 passed" in result.stdout, result.stdout + result.stderr


@pytest.mark.parametrize("options", [(), ("-p", "no:tenure")], ids=["with entry point", "without"])
@pytest.mark.system
def test_released_plugin_name_and_a_wrapping_fixture(tmp_path, options):
    (tmp_path / "conftest.py").write_text(
        "import pytest\n@pytest.fixture\ndef actor_system(actor_system): return [actor_system]\n"
    )
    (tmp_path / "test_it.py").write_text(
        "import trio\nasync def test_it(actor_system): assert actor_system[0].name and trio.current_time() == 0\n"
    )
    result = run_pytest(tmp_path, "-p", "actors.testing._plugin", *options)
    assert "1 passed" in result.stdout, result.stdout + result.stderr


def test_fixture_names_a_shadowing_module(tmp_path):
    (tmp_path / "actors.py").touch()
    (tmp_path / "test_it.py").write_text("async def test_it(actor_system): pass\n")
    result = run_pytest(tmp_path, *ENTRY_POINT, "-p", "trio")
    assert f"'actors' at {tmp_path / 'actors.py'} shadows" in result.stdout
