"""Offline tools for tube data: `tenure tubes show`, `check`, `export` and `import`."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from actors.cli._help import fail
from actors.cli._parser import Parser, integer

if TYPE_CHECKING:
    import argparse

    from actors.tubes._offline._binlog import Damage
    from actors.tubes._offline._check import DirectoryReport, SlotReport

SHOW = "Show the hash, the partition and the owner slot of tubes. Creates no tube and contacts no server."

CHECK = """\
Check the data directory of a stopped server, or a copy, without modifying it. Reports job counts, corruption, and
whether a server can start from it."""

EXPORT = """\
Export every readable job to a new JSON Lines file: a header with the job count, then one line per job. The directory
may be corrupt and is not modified."""

IMPORT = """\
Import an export file, or the binlog directory (-b) of a stopped beanstalkd, into an empty directory. Jobs keep their
ids. The source is not modified."""

EPILOG = """\
Exit status: 0 success; 1 corruption (listed) or I/O error; 2 invalid arguments or paths."""


def run(arguments: list[str]) -> int:
    """Run the subcommand named by the first argument and return its exit status."""
    name, *rest = arguments
    options = parser(name).parse(rest)
    from actors.tubes._errors import DirectoryFailed, ImportStopped, LogFailed, TubesError

    try:
        return COMMANDS[name](options)
    except TubesError as error:
        return fail(
            f"tubes {name}", str(error), 1 if isinstance(error, (DirectoryFailed, ImportStopped, LogFailed)) else 2
        )


# ---------------------------------------------------------------- show


def _show(options: argparse.Namespace) -> int:
    from actors.tubes._datadir._directory import look
    from actors.tubes._datadir._topology import hash_of, new_topology
    from actors.tubes._errors import DirectoryRefused
    from lifecycle import LocalFiles
    from transport.beanstalk import is_tube_name

    if options.directory is None:
        topology = new_topology(options.slots or 1)
    else:
        found = look(LocalFiles(), options.directory, options.slots)
        if found is None:
            raise DirectoryRefused(options.directory, "it is empty")
        topology = found
    lines: list[dict[str, Any]] = []
    for name in options.names:
        encoded = name.encode("utf-8", "surrogateescape")
        if not is_tube_name(encoded):
            return fail("tubes show", f"{name!r} is not a valid tube name", 2)
        partition, slot = topology.partition_of(encoded), topology.slot_of(encoded)
        lines.append({"name": name, "hash": f"{hash_of(encoded):016x}", "partition": partition, "slot": slot})
    if options.json:
        print(json.dumps(lines, indent=2))
    else:
        for line in lines:
            print("{name}: hash {hash}, partition {partition}, slot {slot}".format(**line))
    return 0


# ---------------------------------------------------------------- check


def _check(options: argparse.Namespace) -> int:
    from actors.tubes._offline._check import survey
    from lifecycle import LocalFiles

    found = survey(LocalFiles(), options.directory)
    if options.json:
        print(json.dumps(_report_dict(found), indent=2))
    else:
        print("\n".join(_report_lines(found)))
    return 0 if found.problem is None else 1


def _report_dict(found: DirectoryReport) -> dict[str, Any]:
    topology = found.topology
    return {
        "directory": str(found.path),
        "starts": found.problem is None,
        "problem": found.problem,
        "cluster": None if topology is None else topology.cluster,
        "fingerprint": None if topology is None else topology.fingerprint.hex(),
        "next_id": found.following,
        "slots": [_slot_dict(slot) for slot in found.slots],
    }


def _slot_dict(slot: SlotReport) -> dict[str, Any]:
    states = [job.state for job in slot.jobs.values()]
    return {
        "slot": slot.slot,
        "problem": slot.problem,
        "jobs": len(states),
        "ready": states.count("ready"),
        "delayed": states.count("delayed"),
        "buried": states.count("buried"),
        "tubes": len({job.tube for job in slot.jobs.values()}),
        "bytes": sum(len(job.body) for job in slot.jobs.values()),
        "files": slot.files,
        "records": slot.records,
        "damage": [{"file": str(one.file), "offset": one.offset, "problem": one.problem} for one in slot.damage],
        "lost": slot.lost,
    }


def _report_lines(found: DirectoryReport) -> list[str]:
    cluster = "" if found.topology is None else f", cluster {found.topology.cluster}"
    lines = [f"{found.path}: slots {len(found.slots)}{cluster}, next job {found.following}"]
    for slot in found.slots:
        facts = _slot_dict(slot)
        lines.append(
            "slot {slot}: jobs {jobs} (ready {ready}, delayed {delayed}, buried {buried}), tubes {tubes}, "
            "bytes {bytes}, records {records}, files {files}".format(**facts)
        )
        end = "" if slot.problem is not None else "; this incomplete write will be truncated"
        lines += [f"  {_describe_damage(one)}{end}" for one in slot.damage]
        if slot.lost:
            lines.append(f"  jobs known to be lost: {', '.join(map(str, slot.lost))}")
        if slot.damage and slot.problem is not None:
            lines.append("  counts may include deleted jobs whose delete records are corrupt")
    if found.problem is None:
        lines.append("a server can start from this directory")
    else:
        lines.append(f"a server cannot start from this directory: {found.problem}")
    return lines


def _describe_damage(one: Damage) -> str:
    return f"{one.file} at byte {one.offset}: {one.problem}"


# ---------------------------------------------------------------- export and import


def _export(options: argparse.Namespace) -> int:
    from actors.tubes._errors import DirectoryFailed, DirectoryRefused
    from actors.tubes._offline._check import survey
    from actors.tubes._offline._export import encode_export
    from lifecycle import LocalFiles

    files, target = LocalFiles(), options.file
    found = survey(files, options.directory)
    jobs = [job for slot in found.slots for job in slot.jobs.values()]
    try:
        file = files.create(target, 0o600)  # job bodies may be sensitive
    except FileExistsError:
        raise DirectoryRefused(target, "it already exists; choose a new file") from None
    except OSError as error:
        raise DirectoryFailed(target) from error
    end = 0
    try:
        with file:
            for piece in encode_export(sorted(jobs, key=lambda job: job.id), found.following):
                file.write(piece, end)
                end += len(piece)
            file.sync()
        files.sync_directory(target.absolute().parent)
    except OSError as error:
        files.remove(target)
        raise DirectoryFailed(target) from error
    print(
        json.dumps({"jobs": len(jobs), "file": str(target)})
        if options.json
        else f"{len(jobs)} jobs written to {target}"
    )
    if found.problem is None:
        return 0
    return fail("tubes export", f"the directory is damaged, see `tenure tubes check`: {found.problem}", 1)


def _import(options: argparse.Namespace) -> int:
    from actors.tubes._errors import ImportRefused
    from actors.tubes._offline._import import import_jobs, read_source
    from lifecycle import LocalFiles

    files = LocalFiles()
    if _is_in_use(options.source / "lock"):
        raise ImportRefused(options.source, "a beanstalkd is running in this directory; stop it first")
    source = read_source(files, options.source)
    topology = import_jobs(files, options.directory, source, options.slots)
    if options.json:
        print(json.dumps({"jobs": len(source.jobs), "directory": str(options.directory), "slots": topology.slots}))
    else:
        print(f"{len(source.jobs)} jobs written to {options.directory}, in {topology.slots} slots")
    for one in source.damage:
        print(f"tenure tubes import: could not be read: {_describe_damage(one)}", file=sys.stderr)
    return 1 if source.damage else 0


def _is_in_use(lock: Path) -> bool:
    """Return whether a beanstalkd process holds the directory's lock file."""
    import fcntl

    try:
        with lock.open("rb") as file:
            fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False  # no lock file, or an access error that the import will report
    return False


# ---------------------------------------------------------------- arguments


COMMANDS = {"show": _show, "check": _check, "export": _export, "import": _import}


def parser(name: str) -> Parser:
    """Build the argument parser for a subcommand."""
    description = {"show": SHOW, "check": CHECK, "export": EXPORT, "import": IMPORT}[name]
    parser = Parser(f"tubes {name}", description, EPILOG)
    parser.allow_abbrev = True
    add: Any = parser.add_argument
    if name == "show":
        add("names", nargs="+", metavar="NAME", help="Tube name. The tube need not exist.")
        add("--slots", type=integer(1, 4096), metavar="N", help="Number of slots (default: 1).")
        add("-b", dest="directory", type=Path, metavar="DIR", help="Read the slot layout from this data directory.")
    elif name == "import":
        add("source", type=Path, metavar="FILE|DIR", help="Export file or beanstalkd binlog directory.")
        add("-b", dest="directory", type=Path, required=True, metavar="NEW", help="Empty destination directory.")
        add("--slots", type=integer(1, 4096), metavar="N", help="Number of shards for tubes (default: 1).")
    else:
        add("directory", type=Path, metavar="DIR", help="The data directory.")
    if name == "export":
        add("file", type=Path, metavar="FILE", help="Output file, which must not exist.")
    add("--json", action="store_true", help="Print JSON.")
    return parser
