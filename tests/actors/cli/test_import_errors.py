"""An exception in the import of MODULE:APP is shown with the application's traceback."""

import re

import pytest

from tests.examples.programs import python


@pytest.fixture
def tenure(tmp_path):
    """Run a command beside `shop.py` and `settings.py`. Return the status, the files in the traceback and the text."""

    def run(shop, settings="", command="run shop:app"):
        (tmp_path / "shop.py").write_text(shop)
        (tmp_path / "settings.py").write_text(settings)
        status, output, errors = python("-m", "actors.cli", *command.split(), folder=tmp_path)
        assert output == ""
        errors = errors.replace(f"{tmp_path}/", "")
        return status, re.findall(r'File "(.+)", line', errors), errors

    return run


def test_an_error_in_a_library_names_the_line_that_called_it(tenure):
    status, files, errors = tenure("import settings", "import os\nURL = os.environ['NO_SUCH_URL']")
    assert (status, files[:2], len(files)) == (2, ["shop.py", "settings.py"], 3)
    assert errors.startswith("Traceback (most recent call last):\n")
    assert "    URL = os.environ['NO_SUCH_URL']\n" in errors
    assert errors.endswith("\ntenure run: shop:app: importing shop failed at settings.py:2: KeyError: 'NO_SUCH_URL'\n")


def test_every_command_shows_the_traceback(tenure):
    for command in "jobs shop:app", "channels shop:app", "nodes shop:app", "migrate shop:app", "entities list shop:app":
        status, files, errors = tenure("1 / 0", command=command)
        assert (status, files) == (2, ["shop.py"])
        assert "importing shop failed at shop.py:1: ZeroDivisionError" in errors.splitlines()[-1]


def test_a_syntax_error_shows_its_line(tenure):
    status, files, errors = tenure("import importlib\nimportlib.import_module('settings')", "\ndef broken(:")
    assert (status, files) == (2, ["shop.py", "settings.py"])
    assert "def broken(:\n" in errors
    assert "failed at settings.py:2: SyntaxError: " in errors
    assert "failed at shop.py:2: SyntaxError: " in tenure("import ast\nast.parse('(')")[2]


def test_a_missing_dependency_differs_from_a_missing_module(tenure):
    status, files, errors = tenure("import settings", "import shopify")
    assert (status, files) == (2, ["shop.py", "settings.py"])
    assert "settings.py:1: ModuleNotFoundError: No module named 'shopify'. Check the name, or install it for " in errors
    status, _, errors = tenure("", command="run shopify:app")
    assert (status, errors.count("\n")) == (2, 1)
    assert "no module named shopify in " in errors


def test_an_error_of_tenure_ends_at_the_applications_line(tenure):
    status, files, errors = tenure("from actors.app import App\napp = App('shop')\napp.cron('61 * * * *')")
    assert (status, [file for file in files if "cronsim" not in file]) == (2, ["shop.py"])
    assert "failed at shop.py:3: InvalidSchedule: " in errors


def test_causes_and_members_are_shown_without_importlib(tenure):
    shop = """
import importlib
try:
    importlib.import_module("settings")
except KeyError as error:
    try:
        raise ExceptionGroup("invalid settings", [error])
    except ExceptionGroup as group:
        raise RuntimeError("cannot start") from group
"""
    status, files, errors = tenure(shop, "{}['URL']")
    assert (status, set(files)) == (2, {"shop.py", "settings.py"})
    assert "was the direct cause" in errors
    assert "shop.py:9: RuntimeError: cannot start (caused by KeyError: 'URL')" in errors


@pytest.mark.parametrize(("argument", "expected"), [("", 2), ("0", 2), ("78", 78), ("'set URL'", 1)])
def test_exiting_during_the_import_is_a_failure_with_the_modules_status(tenure, argument, expected):
    status, files, errors = tenure("import settings", f"import sys\nsys.exit({argument})")
    assert (status, files) == (expected, ["shop.py", "settings.py"])
    assert "failed at settings.py:2: SystemExit" in errors
    assert argument.strip("'") in errors.splitlines()[-1]


def test_an_app_that_the_module_loads_lazily_is_covered(tenure):
    status, files, _ = tenure("def __getattr__(name):\n    if name == 'app':\n        import settings", "1 / 0")
    assert (status, files) == (2, ["shop.py", "settings.py"])


@pytest.mark.parametrize("url", ["postgresql://ada:hunter2@db/shop", "host=db password=hunter2"])
def test_a_password_in_a_source_line_or_an_error_is_redacted(tenure, url):
    status, files, errors = tenure(f"int({url!r})")
    assert (status, files) == (2, ["shop.py"])
    assert "hunter2" not in errors
