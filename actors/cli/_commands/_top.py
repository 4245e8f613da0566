"""`tenure top`."""

import sys
from pathlib import Path
from typing import Literal, get_args

lazy import trio

from actors.cli._parser import Parser, duration

lazy from ._dashboard_client import DashboardClient
lazy from ._top_watch import TopView, print_once, watch

Sort = Literal["path", "waiting", "handled", "rate", "restarts", "in-hand"]


DESCRIPTION = """\
Polls the program's dashboard. In a terminal, the table refreshes until you press q, and the last line lists the
sort keys. Otherwise it is printed once, after two samples to compute rates. The key t toggles --stacks. A request
times out after 5 seconds."""

EPILOG = """\
Exit status: 0 success; 1 cannot read the dashboard; 2 invalid arguments; 130 interrupted."""


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("top", DESCRIPTION, EPILOG)
    add = parser.add_argument
    add("url", metavar="URL", help="Dashboard address: PORT or http://HOST:PORT.")
    add(
        "--sort",
        type=str.lower,
        choices=get_args(Sort),
        default="rate",
        metavar="COLUMN",
        help="Sort in descending order; path is tree order, in-hand is the BUSY column (default: %(default)s).",
    )
    add("--every", type=duration(0.1, 3600), default=1.0, metavar="SECONDS", help="Refresh interval (default: 1).")
    add("--under", default="", metavar="PATH", help="Show only this actor and its descendants.")
    add("--filter", default="", metavar="TEXT", help="Show only actors whose path or class contains TEXT.")
    add("--stacks", action="store_true", help="Also show the stack of each running job and message.")
    add("--admin-token-file", type=Path, metavar="FILE", help="Token that reveals entity keys, errors and stacks.")
    add("--json", dest="as_json", action="store_true", help="Print JSON.")
    return parser


def run(arguments: list[str]) -> int:
    """Run `tenure top` and return its exit status."""
    options = parser().parse(arguments)

    client = DashboardClient(options.url, options.admin_token_file)
    view = TopView(client, options.sort, under=options.under, filter=options.filter, has_stacks=options.stacks)
    if sys.stdout.isatty() and not options.as_json:
        trio.run(watch, view, options.every)
    else:
        trio.run(print_once, view, options.every, options.as_json)
    return 0
