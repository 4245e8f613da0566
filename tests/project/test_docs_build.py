"""The Sphinx build succeeds, links names to the right entries, and shows nothing internal."""

import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from tests.project._inventory import exports
from tools.api_index import page
from tools.conformance import ROOT
from tools.internal_names import INTERNAL_CONSTRUCTORS, INTERNAL_MEMBERS

pytest.importorskip("sphinx", reason="Sphinx comes with the extra `docs`")

HIDDEN = {f"{owner}.{name}" for owner, names in INTERNAL_MEMBERS.items() for name in names}
MAX_ENTRIES_PER_PAGE = 320
"""About 600 kB of HTML."""


def entries_of(document):
    return [entry for signature in document.iter("desc_signature") for entry in signature.get("ids", "").split()]


def test_docs_build_without_warnings(tmp_path: Path) -> None:
    """One test checks the whole site, because the build takes a minute."""
    options = ("-q", "-W", "--keep-going", "-b", "xml", "-D", "xml_pretty=0", "-d", tmp_path)
    command = [sys.executable, "-m", "sphinx", *options, ROOT / "docs", tmp_path / "site"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    site = {str(path.relative_to(tmp_path / "site")): ET.parse(path).getroot() for path in tmp_path.rglob("*.xml")}

    entries = {name: entries_of(document) for name, document in site.items()}
    documented = {entry for found in entries.values() for entry in found}
    assert {"actors.System.spawn", "actors.Actor.started", "lifecycle.TaskGroup.spawn"} <= documented
    assert documented & {*HIDDEN, "actors.Supervisor.child_down"} == set()
    assert [entry for entry in documented if entry.endswith("_")] == []
    assert [name for name, found in entries.items() if len(found) > MAX_ENTRIES_PER_PAGE] == []

    words = {"Cell", *(".".join(name.split(".")[-2:]) for name in HIDDEN)}
    internal = re.compile(rf"\b(?:{'|'.join(map(re.escape, words))})\b")
    texts = {name: " ".join(document.itertext()) for name, document in site.items() if entries[name]}
    assert {name: found for name, text in texts.items() if (found := internal.findall(text))} == {}

    assert "actors.open_system" in {link.get("reftitle") for link in site["index.xml"].iter("reference")}
    assert not any(link.get("reftitle") for link in site["howto/migration/pykka.xml"].iter("reference"))


def test_internal_names_exist() -> None:
    assert {*INTERNAL_CONSTRUCTORS, *INTERNAL_MEMBERS} <= set(exports())
    for owner, names in INTERNAL_MEMBERS.items():
        value = exports()[owner]
        missing = [name for name in names if not hasattr(value, name)]
        assert [name for name in missing if name not in value.__init__.__code__.co_names] == [], owner


def test_api_index_omits_internal_names() -> None:
    listed = re.findall(r"^\| \[`(\w+)`\]", page(), re.MULTILINE)
    assert "TaskGroup" in listed
    assert [name for name in listed if name.endswith("_")] == []


@pytest.fixture
def rule(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "docs")
    return import_module("_reference._names")


@pytest.fixture
def names(rule):
    members = {
        "actors.System.spawn",
        "actors.ActorContext.cleanup",
        "actors.ActorContext.enter",
        "actors.Ref.ask",
        "actors.app.App.cron",
        "leases.Leases.open_store",  # invented, to share its name with a function
        "lifecycle.ServiceContext.cleanup",
    }
    return rule.Names({*exports(), *members})


@pytest.mark.parametrize(
    ("code", "entry"),
    [
        ("MailboxFull", "actors.MailboxFull"),
        ("open_probe()", "actors.testing.open_probe"),
        ("open_system", "actors.open_system"),
        ("actors.aio.open_system", "actors.aio.open_system"),
        ("System.spawn", "actors.System.spawn"),
        ("await system.spawn(worker)", "actors.System.spawn"),
        ("context.enter", "actors.ActorContext.enter"),
        ("@app.cron", "actors.app.App.cron"),
        ("@handles", "actors.handles"),
        ("Ref[int]", "actors.Ref"),
        ("leases.Put", "leases.Put"),
        ("SqliteStore", "leases.SqliteStore"),
        ("Put", None),  # two packages export different objects
        ("context.cleanup", None),  # both kinds of context have it
        ("TaskGroup", None),  # asyncio has one too
        ("open_store", None),  # a method has that name too
        ("Batch[int | str]", None),  # an ordinary word that is not an everyday name
        ("ask", None),
        ("join()", None),
        ("app.py", None),
        ("Supervisor.child_down", None),
        ("TaskRecord", None),
        ("pykka.Actor", None),
        ("Actor | None", None),
    ],
)
def test_code_is_linked_only_if_it_has_one_meaning(names, code, entry) -> None:
    assert names.entry_on_page(code, own=()) == entry


def test_names_of_a_pages_own_programs_are_not_linked(rule, names) -> None:
    own = rule.own_names("from fastapi import Request\nfrom actors import Ref\n\nclass Job:\n    pass\n")
    assert [names.entry_on_page(code, own) for code in ("Request", "Job", "Ref")] == [None, None, "actors.Ref"]
