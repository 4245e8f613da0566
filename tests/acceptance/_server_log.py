"""Read the deadlocks from a PostgreSQL server's log."""

import re
import time

from tests.acceptance._events import Deadlock

LOG_SETTINGS = {"log_line_prefix": "%n [%p] ", "log_connections": "on"}
"""A deadlock report names sessions by their PID, and only the record of a connection tells whose that is."""

_RECORD = re.compile(r"^(\d+\.\d+) \[(\d+)\] (.*(?:\n\t.*)*)", re.MULTILINE)
_SESSION = re.compile(r"^\tProcess (\d+): (.*)", re.MULTILINE)


def deadlocks(log):
    """Return an event for each deadlock in the text of a log."""
    names, found, offset = {}, [], time.monotonic() - time.time()
    unexplained = {}
    for stamp, pid, text in _RECORD.findall(log):
        if connected := re.search(r"connection authorized: .*application_name=(\S+)", text):
            names[pid] = connected[1]
        elif text.startswith("ERROR:  deadlock detected"):
            found.append(unexplained.setdefault(pid, Deadlock([], time=float(stamp) + offset)))
        elif text.startswith("DETAIL:") and pid in unexplained:
            unexplained.pop(pid).sessions += [(names.get(each, ""), query) for each, query in _SESSION.findall(text)]
    return found
