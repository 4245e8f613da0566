"""`tenure tubes show`, `check`, `export` and `import`: what needs no running server."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from actors.cli._help import fail
from actors.cli._parser import Parser, whole

if TYPE_CHECKING:
    import argparse

    from actors.tubes._offline._binlog import Damage
    from actors.tubes._offline._check import DirectoryReport, SlotReport

SHOW = "Show the hash, the partition and the owner slot of tubes. No tube is made, and no server is asked."

CHECK = """\
Look through the data directory of a server that has ended, or a copy of one: which jobs there are, where it is damaged,
and whether a server starts with it. It only reads."""

EXPORT = """\
Write every job that can be read from a data directory into a new text file: a line of JSON for each, after a first one
with their number. It only reads the directory, which may be damaged."""

IMPORT = """\
Make an empty directory a data directory with the jobs of an export, or of a real beanstalkd that has ended (the
directory that its option -b names). Jobs keep their ids; the source is only read."""

EPILOG = """\
Exit status: 0 all is well; 1 something is damaged (it is named), or the disk has failed; 2 the arguments, or what they
name, cannot be used."""


def run(arguments: list[str]) -> int:
    """Run one of these commands, which is the first argument, and return its exit status."""
    name, *rest = arguments
    options = parser(name).parse_args(rest)
    # Only now: this loads what reads the files.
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
            return fail("tubes show", f"{name!r} is no name that a tube can have", 2)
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
        print(json.dumps(_facts(found), indent=2))
    else:
        print("\n".join(_text(found)))
    return 0 if found.problem is None else 1


def _facts(found: DirectoryReport) -> dict[str, Any]:
    topology = found.topology
    return {
        "directory": str(found.path),
        "starts": found.problem is None,
        "problem": found.problem,
        "cluster": None if topology is None else topology.cluster,
        "fingerprint": None if topology is None else topology.fingerprint.hex(),
        "next_id": found.following,
        "slots": [_slot_facts(slot) for slot in found.slots],
    }


def _slot_facts(slot: SlotReport) -> dict[str, Any]:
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


def _text(found: DirectoryReport) -> list[str]:
    cluster = "" if found.topology is None else f", cluster {found.topology.cluster}"
    lines = [f"{found.path}: slots {len(found.slots)}{cluster}, next job {found.following}"]
    for slot in found.slots:
        facts = _slot_facts(slot)
        lines.append(
            "slot {slot}: jobs {jobs} (ready {ready}, delayed {delayed}, buried {buried}), tubes {tubes}, "
            "bytes {bytes}, records {records}, files {files}".format(**facts)
        )
        end = "" if slot.problem is not None else "; it was never finished, and will be cut off"
        lines += [f"  {_place(one)}{end}" for one in slot.damage]
        if slot.lost:
            lines.append(f"  lost are at least the jobs {', '.join(map(str, slot.lost))}")
        if slot.damage and slot.problem is not None:
            lines.append("  jobs that were deleted may be counted, if that was written where the damage is")
    if found.problem is None:
        lines.append("a server starts with this directory")
    else:
        lines.append(f"no server starts with this directory: {found.problem}")
    return lines


def _place(one: Damage) -> str:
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
        file = files.create(target, 0o600)  # it has all that is in the jobs
    except FileExistsError:
        raise DirectoryRefused(target, "it is there already; name a new file") from None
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
    print(json.dumps({"jobs": len(jobs), "file": str(target)}) if options.json else f"{len(jobs)} jobs are in {target}")
    if found.problem is None:
        return 0
    return fail("tubes export", f"the directory is damaged, see `tenure tubes check`: {found.problem}", 1)


def _import(options: argparse.Namespace) -> int:
    from actors.tubes._errors import ImportRefused
    from actors.tubes._offline._import import import_jobs, read_source
    from lifecycle import LocalFiles

    files = LocalFiles()
    if _is_in_use(options.source / "lock"):
        raise ImportRefused(options.source, "a beanstalkd is running with it; end that first")
    source = read_source(files, options.source)
    topology = import_jobs(files, options.directory, source, options.slots)
    if options.json:
        print(json.dumps({"jobs": len(source.jobs), "directory": str(options.directory), "slots": topology.slots}))
    else:
        print(f"{len(source.jobs)} jobs are in {options.directory}, in {topology.slots} slots")
    for one in source.damage:
        print(f"tenure tubes import: could not be read: {_place(one)}", file=sys.stderr)
    return 1 if source.damage else 0


def _is_in_use(lock: Path) -> bool:
    """Whether a beanstalkd holds the lock of its directory."""
    import fcntl

    try:
        with lock.open("rb") as file:
            fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False  # there is none, or it cannot be read; then nor can the rest
    return False


# ---------------------------------------------------------------- arguments


COMMANDS = {"show": _show, "check": _check, "export": _export, "import": _import}


def parser(name: str) -> Parser:
    """The options of one of these commands."""
    description = {"show": SHOW, "check": CHECK, "export": EXPORT, "import": IMPORT}[name]
    parser = Parser(f"tubes {name}", description, EPILOG)
    add: Any = parser.add_argument
    if name == "show":
        add("names", nargs="+", metavar="NAME", help="A tube, whether it is there or not.")
        add("--slots", type=whole(1, 4096), metavar="N", help="For a server with so many slots (default: 1).")
        add("-b", dest="directory", type=Path, metavar="DIR", help="For the server with this data directory.")
    elif name == "import":
        add("source", type=Path, metavar="FILE|DIR", help="An export, or the directory of a beanstalkd.")
        add("-b", dest="directory", type=Path, required=True, metavar="NEW", help="The empty directory.")
        add("--slots", type=whole(1, 4096), metavar="N", help="Owners that the tubes are spread over (default: 1).")
    else:
        add("directory", type=Path, metavar="DIR", help="The data directory.")
    if name == "export":
        add("file", type=Path, metavar="FILE", help="The file to be made.")
    add("--json", action="store_true", help="Print JSON.")
    return parser
