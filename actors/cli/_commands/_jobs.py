"""`tenure jobs`."""

import logging

lazy import trio

from actors.cli._help import STORE, STORE_HELP, fail
from actors.cli._parser import Parser, integer
from lifecycle._util._parse import backend_of
lazy from actors import ActorError, InvalidSetting
lazy from actors._existing_store import missing_store
lazy from actors._jobs._framework import Framework
lazy from actors.app._internals import route_of
lazy from leases import LeaseContractViolation, LeasesError

lazy from ._entry_point import load_app
lazy from ._jobs_actions import ChangeCommand
lazy from ._jobs_listing import ListCommand
lazy from ._store_argument import store_url

DESCRIPTION = """\
Shows each job's counts by state and its serving processes, and each schedule's last and next run. It imports the app
and reads its store, but runs no job. A STATE is waiting (due), scheduled, retrying, running, succeeded, failed,
cancelled or all. An action on a STATE applies once to each job that was in it when the action began. Repeat an action
to apply it to several ids or names."""

EPILOG = """\
--match ignores case and quotes, and treats : as =. Numbers, dotted names and addresses match only as whole words:
customer=4711 does not find customer=47110 or old_customer=4711, and shop.tasks.send does not find
shop.tasks.send_reminder, but shop.tasks finds both. It also finds the entity that enqueued a job. It never matches a
secret.

Exit status: 0 success; 1 store error, or failed jobs left after --retry or --discard; 2 invalid arguments or no such
app, store, job or id; 130 interrupted."""

EMBEDDED = "the store is `embedded:`, which is private to its process; use --store or TENURE_STORE to name a shared one"


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("jobs", DESCRIPTION, EPILOG)
    add, action = parser.add_argument, parser.add_mutually_exclusive_group().add_argument
    add("target", metavar="MODULE:APP", help="An App, in this directory or installed.")
    add("name", nargs="?", metavar="JOB", help="Name of one job or schedule (default: all).")
    add("--store", metavar=STORE, help=f"{STORE_HELP} Overrides TENURE_STORE and the app's own.")
    action("--list", dest="state", metavar="STATE", help="List jobs, newest first, and why they wait.")
    action("--show", metavar="ID", help="Show one job with its arguments, attempts and tracebacks.")
    action("--failed", action="store_true", help="List the failed jobs, oldest first, with their errors.")
    retry = "Run a failed, retrying or scheduled job now, or all in a state (all: failed), or a schedule once."
    action("--retry", action="append", metavar="ID|STATE|SCHEDULE", help=retry)
    action("--discard", action="append", metavar="ID|all", help="Delete one failed job, or all.")
    action("--cancel", action="append", metavar="ID|STATE", help="Cancel one unfinished job, or all in a state.")
    for option, text in ("--pause", "Start no more calls of JOB, or of any job."), ("--resume", "Undo --pause."):
        action(option, action="append", nargs="?", const=True, metavar="JOB", help=text)
    match = "List or change only jobs with TEXT in their arguments, error, keys or Django task. Repeat it to narrow."
    add("--match", action="append", default=[], metavar="TEXT", help=match)
    add("--limit", type=integer(1, 10**9), metavar="N", help="List at most N jobs (default: 100).")
    add("--json", dest="as_json", action="store_true", help="Print JSON.")
    return parser


def run(arguments: list[str]) -> int:
    """Run `tenure jobs` and return its exit status."""
    options = parser().parse(arguments)
    paused: list[object] = options.pause or options.resume or []
    if options.match and (paused or options.show is not None):
        parser().error("--match applies only to --list, --failed, --retry, --discard and --cancel")
    is_change = bool(paused or options.retry or options.discard or options.cancel)
    if options.match and options.state is None and not (options.failed or is_change):
        options.state = "all"
    if options.limit is not None and not options.failed and options.state is None:
        parser().error("--limit needs --list or --failed")
    for name in paused:
        if isinstance(name, str) and options.name not in (None, name):
            parser().error(f"name one job (got {options.name!r} and {name!r})")
    if options.store == "":  # An unset shell variable must not direct --discard at the app's own store.
        parser().error("--store is empty")

    app = load_app(options.target)
    try:
        url = store_url(options.store) or route_of(app).configured_url()
        # Errors are printed below; do not log them as well.
        logging.getLogger("tenure").setLevel(logging.CRITICAL)
        if backend_of(url) == "memory":
            return fail("jobs", EMBEDDED, 2)
        if problem := trio.run(missing_store, url):
            return fail("jobs", f"{problem}. {Framework.current.store_advice(url)}", 2)
        return trio.run((ChangeCommand if is_change else ListCommand)(app=app, url=url, **vars(options)).run)
    except (InvalidSetting, LeaseContractViolation) as error:
        return fail("jobs", str(error), 2)
    except (ActorError, LeasesError) as error:
        return fail("jobs", str(error), 1)
