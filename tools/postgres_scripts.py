"""Write the scripts that Tenure installs in PostgreSQL to sql/, where a reviewer can read them and their changes.

`python -m tools.postgres_scripts` splits the output of `tenure migrate --sql` into one file per script, and `--check`
only compares the files. Each script is as it is sent, except for the random ID of a new entity store.
"""

import argparse
import contextlib
import difflib
import io
import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from actors.cli import main as tenure

FOLDER: Final = Path(__file__).resolve().parent.parent / "sql"
NAMES: Final = ("coordination.sql", "jobs.sql", "entities.sql", "entities-migration.sql")
"""The files, in the order in which `tenure migrate --sql` prints their scripts."""

STORE_ID: Final = "<random store ID>"
"""A syntax error on purpose: two stores that were created from the file would have the same ID."""

_SCRIPT: Final = re.compile(r"^DO (\$\w+\$) .*?END \1;\n", re.MULTILINE | re.DOTALL)
_STORE_ID: Final = re.compile(r"(INSERT INTO tenure_entity_meta VALUES \(\d+, )'any-[0-9a-f]+'")


def split(output: str) -> dict[str, str]:
    """Return the scripts in the output of `tenure migrate --sql`, by file name.

    Raises `ValueError` if the output has SQL that belongs to no file.
    """
    output = _STORE_ID.sub(rf"\1{STORE_ID}", output)
    scripts = [match[0] for match in _SCRIPT.finditer(output)]
    others = [line for line in _SCRIPT.sub("", output).splitlines() if line and not line.startswith("--")]
    if len(scripts) != len(NAMES) or others:
        raise ValueError(
            f"`tenure migrate --sql` must print {len(NAMES)} DO blocks and no other SQL (got {len(scripts)} blocks and "
            f"{len(others)} other lines). Update tools/postgres_scripts.py."
        )
    return dict(zip(NAMES, scripts, strict=True))


def render() -> dict[str, str]:
    """Return the current scripts, by file name."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        tenure(["migrate", "--sql"])
    return split(output.getvalue())


def differences(folder: Path, scripts: Mapping[str, str]) -> list[str]:
    """Describe each file in `folder` that is missing, obsolete or different from its script."""
    found = {path.name: path.read_text(encoding="utf-8") for path in folder.glob("*.sql")}
    problems: list[str] = []
    for name in sorted(found.keys() | scripts.keys()):
        path = f"{folder.name}/{name}"
        if name not in found:
            problems.append(f"{path} is missing.")
        elif name not in scripts:
            problems.append(f"{path} is obsolete: Tenure has no such script.")
        elif found[name] != scripts[name]:
            old, new = found[name].split("\n"), scripts[name].split("\n")
            diff = difflib.unified_diff(old, new, path, f"{path} (rendered now)", lineterm="")
            problems.append("\n".join([f"{path} is out of date:", *diff]))
    return problems


def write(folder: Path, scripts: Mapping[str, str]) -> None:
    """Replace the SQL files in `folder` with `scripts`."""
    folder.mkdir(exist_ok=True)
    for path in list(folder.glob("*.sql")):
        path.unlink()
    for name, script in scripts.items():
        (folder / name).write_text(script, encoding="utf-8")


def main(argv: Sequence[str] | None = None, folder: Path = FOLDER) -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.postgres_scripts", description=__doc__)
    parser.add_argument("--check", action="store_true", help="compare the files, and write nothing")
    if not parser.parse_args(argv).check:
        write(folder, render())
        print(f"Wrote {', '.join(NAMES)} in {folder.name}/")
    elif problems := differences(folder, render()):
        advice = "If the change to the SQL is intended, run `make sql` and commit the result. See CONTRIBUTING.md."
        print(*problems, advice, sep="\n", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
