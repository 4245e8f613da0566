"""The API snapshot: one file with every interface that any release has had.

To pin a release, append its commit to `RELEASES` in `tests/_releases.py`, and run:

    .venv/bin/python -m tests.project._released

The command takes the release's code from its commit, so later changes in the checkout are not recorded. It only adds to
the file, and writes nothing if the release breaks a recorded interface. Never regenerate the file or edit it by hand.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests._releases import RELEASES, write_release

SNAPSHOT = Path(__file__).with_name("released") / "api.json"

# These members never existed. The snapshot also records attributes that a constructor sets on other objects.
FALSE_MEMBERS = ("actors.Inbox.outer", "actors.testing.PowerCut.tell")
# Tube connections are not actors, so there is nothing to label. `tenure_tubes_connections` counts them.
RETIRED_NAMES = ("actor classes: Session",)


class IncompatibleRelease(Exception):
    """A release removes or changes an interface that the snapshot records."""


def signature_breaks(old, new):
    """Yield each reason why a call that was valid for the `old` parameters fails or changes meaning with `new`."""
    unmatched = list(new)
    for position, (name, kind, default) in enumerate(old):
        if kind.startswith("var_"):
            candidates = [p for p in new if p[1] == kind and (kind == "var_keyword" or new.index(p) == position)]
        else:
            candidates = [
                p
                for p in (new if kind == "keyword_only" else new[position : position + 1])
                if p[1] in (kind, "positional_or_keyword") and (p[0] == name or kind == "positional_only")
            ]
        if not candidates:
            yield f"parameter {name} was removed, renamed or moved"
            continue
        unmatched.remove(candidates[0])
        if default is not None and candidates[0][2] != default:
            yield f"the default of {name} changed from {default} to {candidates[0][2]}"
    for name, kind, default in unmatched:
        if default is None and not kind.startswith("var_"):
            yield f"new parameter {name} is required"


def breaks(old, new):
    if new is None:
        yield "was removed"
        return
    for key in ("bases", "values"):
        if lost := set(old.get(key, ())) - set(new.get(key, ())):
            yield f"lost the {key} {sorted(lost)}"
    if "parameters" in old:
        if old["async"] != new.get("async"):
            yield "changed between synchronous, asynchronous and not callable"
        yield from signature_breaks(old["parameters"], new.get("parameters", []))


def missing(old, new):
    return [f"{key}: {value}" for key, values in old.items() for value in values if value not in new.get(key, ())]


def api_breaks(old, new):
    names = [name for name in old if name not in FALSE_MEMBERS]
    return [f"{name}: {why}" for name in names for why in breaks(old[name], new.get(name))]


def cli_breaks(old, new):
    return [f"{flag} was removed" for flag in missing(old, new)]


def route_breaks(old, new):
    return [
        f"{request}: the status changed from {status} to {new.get(request)}"
        for request, status in old.items()
        if new.get(request) != status
    ]


def metric_breaks(old, new):
    found = []
    for name, metric in old.items():
        if name not in new:
            found.append(f"{name}: was removed")
            continue
        if new[name]["type"] != metric["type"]:
            found.append(f"{name}: the type changed from {metric['type']} to {new[name]['type']}")
        labels = new[name]["labels"]
        found += [f"{name}: lost the label {label}" for label in metric["labels"] if label not in labels]
        found += [f"{name}: lost the label value {value}" for value in missing(metric["labels"], labels)]
    return found


def name_breaks(old, new):
    return [f"{name} was removed" for name in missing(old, new) if name not in RETIRED_NAMES]


CHECKS = {"api": api_breaks, "cli": cli_breaks, "routes": route_breaks, "metrics": metric_breaks, "names": name_breaks}
"""For each section of the snapshot, the function that lists what its second argument breaks of its first."""


def combine(old, new):
    """Return the union of two compatible descriptions."""
    if isinstance(old, list):
        return new + [value for value in old if value not in new]
    if not isinstance(old, dict):
        return new
    combined = old | new
    for key in old.keys() & new.keys():
        # A compatible signature accepts every call that the recorded one does, so it replaces that one.
        if key != "parameters":
            combined[key] = combine(old[key], new[key])
    return combined


def merge(recorded, commit, release):
    """Return the snapshot `recorded` with the interfaces of `release` added, or raise `IncompatibleRelease`."""
    problems = [problem for title, check in CHECKS.items() for problem in check(recorded[title], release[title])]
    if problems:
        raise IncompatibleRelease(
            f"Commit {commit} breaks released interfaces, so nothing was recorded. "
            "Restore them, and pin the commit that does:\n  " + "\n  ".join(problems)
        )
    sections = {title: combine(recorded[title], release[title]) for title in CHECKS}
    return {"commits": [*recorded["commits"], commit], **sections}


def describe_release(commit, known_routes):
    """Run `_snapshot.py` on the code of `commit`, and return its description."""
    with tempfile.TemporaryDirectory() as folder:
        write_release(commit, Path(folder))
        command = [sys.executable, Path(__file__).with_name("_snapshot.py"), *known_routes]
        environment = os.environ | {"PYTHONPATH": folder}
        return json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout)


def render(snapshot):
    """Serialize to JSON with one entry per line, so that a diff shows what a release adds."""
    sections = [f'"commits": {json.dumps(snapshot["commits"])}']
    for title in CHECKS:
        entries = snapshot[title]
        lines = ",\n".join(f"  {json.dumps(key)}: {json.dumps(entries[key])}" for key in sorted(entries))
        sections.append(f'"{title}": {{\n{lines}\n}}')
    return "{\n" + ",\n".join(sections) + "\n}\n"


def main(path=SNAPSHOT, releases=RELEASES):
    """Merge each of `releases` that the file at `path` does not cover yet. Exit with a message if one is refused."""
    snapshot = json.loads(path.read_text())
    commits = [commit for commit in releases if commit not in snapshot["commits"]]
    if not commits:
        print(f"{path.name} already covers every release. To pin one, first add its commit to tests/_releases.py.")
        return
    for commit in commits:
        try:
            snapshot = merge(snapshot, commit, describe_release(commit, snapshot["routes"]))
        except IncompatibleRelease as error:
            sys.exit(str(error))
        except (pytest.skip.Exception, pytest.fail.Exception) as error:  # `write_release` did not find the commit.
            sys.exit(f"Nothing was recorded: this command {error}")
    path.write_text(render(snapshot))
    print(f"Merged {', '.join(commits)} into {path.name}")


if __name__ == "__main__":
    main()
