"""The configurations for GitHub Actions and Read the Docs agree with the scripts and the Makefile."""

import re
import tomllib

import pytest
import yaml

from tools.conformance import ROOT

pytestmark = pytest.mark.consistency


def test_the_workflow_calls_the_ci_script_with_the_full_history_and_a_read_only_token():
    text = (ROOT / ".github/workflows/ci.yml").read_text()
    workflow = yaml.safe_load(text)
    steps = workflow["jobs"]["test"]["steps"]
    assert [step["run"] for step in steps[-2:]] == [".ci/run", ".ci/run --full"]
    assert steps[0]["with"] == {"fetch-depth": 0, "persist-credentials": False}
    assert workflow["permissions"] == {"contents": "read"}
    assert "secrets." not in text


def test_read_the_docs_runs_the_generators_of_make_docs_with_every_optional_dependency():
    config = yaml.safe_load((ROOT / ".readthedocs.yaml").read_text())
    recipe = (ROOT / "Makefile").read_text().partition("\ndocs:")[2].partition("\n\n")[0]
    assert config["build"]["jobs"]["pre_build"] == re.findall(r"python -m .*", recipe)
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    (install,) = config["python"]["install"]
    assert set(install["extra_requirements"]) == extras.keys() - {"dev", "test"}
