import importlib
import sys
from itertools import count

import pytest

from ._spellings import SPELLINGS

_numbers = count()


@pytest.fixture
def load(tmp_path, monkeypatch):
    """A function that imports a program in the spelling of a given name. Other processes can import it too."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    name = f"spelled{next(_numbers)}"

    def load(spelling, source):
        for module, text in SPELLINGS[spelling].modules(name, source).items():
            (tmp_path / f"{module}.py").write_text(text)
        importlib.invalidate_caches()
        return importlib.import_module(name)

    yield load
    for module in (name, f"{name}_item", f"{name}_unneeded"):
        sys.modules.pop(module, None)


@pytest.fixture
def spelled(spelling, load):
    """A function that imports a program in the test's `spelling`. The test fails if it resolves an unneeded import."""
    unneeded = []

    def spelled(source):
        program = load(spelling, source)
        # `dataclass` and its like evaluate annotations, which resolves the import. Tenure's decorators must not.
        is_resolved_by_python = "ClassVar[Unneeded]" in source
        if "lazy" in SPELLINGS[spelling].optional and not is_resolved_by_python:
            unneeded.append(f"{program.__name__}_unneeded")
        return program

    yield spelled
    assert sys.modules.keys().isdisjoint(unneeded)
