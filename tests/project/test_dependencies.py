"""pyproject.toml declares every package that Tenure imports."""

import ast
import sys
import tomllib
from importlib.metadata import packages_distributions

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tools.conformance import ROOT

from ._inventory import PACKAGES, syntax_nodes

pytestmark = pytest.mark.consistency


def requirements():
    """Return the core requirements and those of the extras meant for applications."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = [group for name, group in project["optional-dependencies"].items() if name not in ("dev", "docs", "test")]
    return [Requirement(text) for group in (project["dependencies"], *extras) for text in group]


def test_every_imported_package_is_declared():
    imported = set()
    for node in syntax_nodes():
        if isinstance(node, ast.Import):
            imported.update(alias.name.partition(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            imported.add(node.module.partition(".")[0])
    # _typeshed exists only for type checkers, and django_tasks is imported only if the project has installed it.
    imported -= {*PACKAGES, "_tenure", *sys.stdlib_module_names, "_typeshed", "django_tasks"}
    declared = {canonicalize_name(requirement.name) for requirement in requirements()}
    providers = packages_distributions()
    assert "trio" in imported
    assert {name for name in imported if declared.isdisjoint(map(canonicalize_name, providers.get(name, ())))} == set()


def test_every_requirement_has_a_lower_bound_for_the_smoke_test():
    assert [each.name for each in requirements() if ">=" not in {clause.operator for clause in each.specifier}] == []
