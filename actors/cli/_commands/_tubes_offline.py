"""Options and help for `tenure tubes show`, `check`, `export` and `import`."""

from pathlib import Path
from typing import Any

from actors.cli._parser import Parser, integer

SHOW = "Show the hash, the partition and the owner slot of tubes. Creates no tube and contacts no server."

CHECK = """\
Check the data directory of a stopped server, or a copy, without modifying it. Reports job counts, corruption, and
whether a server can start from it."""

EXPORT = """\
Export every readable job to a new JSON Lines file: a header with the job count, then one line per job. The directory
may be corrupt and is not modified."""

IMPORT = """\
Import an export file, or the binlog directory (-b) of a stopped beanstalkd, into a new or empty directory. Jobs keep
their ids. The source is not modified."""

EPILOG = """\
Exit status: 0 success; 1 corruption (listed) or I/O error; 2 invalid arguments or paths."""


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
        add("-b", dest="directory", type=Path, required=True, metavar="NEW", help="New or empty data directory.")
        add("--slots", type=integer(1, 4096), metavar="N", help="Number of shards for tubes (default: 1).")
    else:
        add("directory", type=Path, metavar="DIR", help="The data directory.")
    if name == "export":
        add("file", type=Path, metavar="FILE", help="Output file, which must not exist.")
    add("--json", action="store_true", help="Print JSON.")
    return parser
