"""Scenarios that cover the same behavior as beanstalkd's server tests, run against every server.

Each lists commands and expected replies. `2>` marks the second client. A blocked command has no reply.
"""

import re

import pytest

from actors.testing import eventually
from actors.tubes import TubeClient, TubeDisconnected

from ._servers import Server

LONG = "x" * 200

STORIES: dict[str, list[tuple[str, str]]] = {
    "an unknown command": [("nosuch", "UNKNOWN_COMMAND"), ("", "UNKNOWN_COMMAND"), ("list-tube-used", "USING default")],
    "a line that is too long": [("x" * 224, "BAD_FORMAT"), ("x" * 5000, "BAD_FORMAT"), ("delete 1", "NOT_FOUND")],
    "the longest line": [
        (f"use {LONG}", f"USING {LONG}"),
        (f"pause-tube {LONG} 4294967295", "PAUSED"),
        (f"pause-tube {LONG}   4294967295", "BAD_FORMAT"),
    ],
    "long names of tubes": [
        (f"use {LONG}", f"USING {LONG}"),
        (f"use {LONG}x", "BAD_FORMAT"),
        ("list-tube-used", f"USING {LONG}"),
    ],
    "every sign in names": [("use a_b-c/d+e;f.g$h(i)", "USING a_b-c/d+e;f.g$h(i)"), ("use _", "USING _")],
    "peek": [
        ("put 0 0 1 1\r\na", "INSERTED 1"),
        ("2>peek 1", "FOUND 1 1\r\na"),
        ("peek 2", "NOT_FOUND"),
        ("peek x", "BAD_FORMAT"),
        ("peek-ready", "FOUND 1 1\r\na"),
        ("2>use other", "USING other"),
        ("2>peek-ready", "NOT_FOUND"),
    ],
    "a delayed job": [
        ("put 0 100 1 1\r\na", "INSERTED 1"),
        ("peek-ready", "NOT_FOUND"),
        ("peek-delayed", "FOUND 1 1\r\na"),
        ("reserve-with-timeout 0", "TIMED_OUT"),
        ("kick-job 1", "KICKED"),
        ("kick-job 1", "NOT_FOUND"),
        ("peek-ready", "FOUND 1 1\r\na"),
    ],
    "a buried job": [
        ("put 0 0 9 1\r\na", "INSERTED 1"),
        ("peek-buried", "NOT_FOUND"),
        ("reserve", "RESERVED 1 1\r\na"),
        ("bury 1 5", "BURIED"),
        ("peek-buried", "FOUND 1 1\r\na"),
        ("reserve-with-timeout 0", "TIMED_OUT"),
        ("kick 7", "KICKED 1"),
        ("peek-buried", "NOT_FOUND"),
        ("reserve", "RESERVED 1 1\r\na"),
        ("bury 1 5", "BURIED"),
        ("2>kick-job 1", "KICKED"),
        ("reserve", "RESERVED 1 1\r\na"),
    ],
    "buried jobs are kicked first": [
        ("put 0 100 9 0\r\n", "INSERTED 1"),
        ("put 0 0 9 0\r\n", "INSERTED 2"),
        ("reserve", "RESERVED 2 0\r\n"),
        ("bury 2 0", "BURIED"),
        ("kick 9", "KICKED 1"),
        ("kick 9", "KICKED 1"),
        ("kick 9", "KICKED 0"),
    ],
    "who is buried first is kicked first": [
        ("put 0 0 9 0\r\n", "INSERTED 1"),
        ("put 1 0 9 0\r\n", "INSERTED 2"),
        ("reserve", "RESERVED 1 0\r\n"),
        ("reserve", "RESERVED 2 0\r\n"),
        ("bury 2 9", "BURIED"),
        ("bury 1 0", "BURIED"),
        ("peek-buried", "FOUND 2 0\r\n"),
        ("kick 1", "KICKED 1"),
        ("peek-ready", "FOUND 2 0\r\n"),
    ],
    "malformed numbers": [
        (line, "BAD_FORMAT")
        for line in (
            "touch x", "touch ", "touch 1x", "bury 1", "bury x 1", "bury 1 x", "kick-job x", "kick-job 1 2", "kick x",
            "delete x", "delete ", "delete 1x", "delete -1", "release 1 1", "release x 1 1", "release 1 x 1",
            "release 1 1 x", "release 1 -1 0", "stats-job x", "reserve-job x", "put 0 -1 1 0", "put x 0 1 0",
            "put 4294967296 0 1 0", "put 0 0 1 -1", "put 0 0 1 4294967296", "put 0 0 1", "put 1a 0 1 0", "put -1 0 1 0",
        )
    ],
    "jobs that are not there": [
        (line, "NOT_FOUND")
        for line in (
            "touch 1", "bury 1 1", "kick-job 1", "delete 1", "release 1 1 1", "stats-job 1", "reserve-job 1", "peek 0",
            "peek 18446744073709551615", "stats-tube nosuch", "pause-tube nosuch 1", "peek-ready", "peek-buried",
        )
    ],
    "what follows a malformed put is taken for commands": [
        ("put 0 0 1\r\na", "BAD_FORMAT\r\nUNKNOWN_COMMAND"),
        ("put -1 0 1 14\r\nlist-tube-used", "BAD_FORMAT\r\nUSING default"),
    ],
    "the highest priority number": [
        ("put 4294967295 0 1 0\r\n", "INSERTED 1"),
        ("put 4294967294 0 1 0\r\n", "INSERTED 2"),
        ("peek-ready", "FOUND 2 0\r\n"),
    ],
    "two commands in one packet": [("use a\r\nuse b", "USING a\r\nUSING b"), ("list-tube-used", "USING b")],
    "a job that is too big": [
        ("put 0 0 1 65536\r\n" + 65536 * "x", "JOB_TOO_BIG"),
        ("put 0 0 1 65535\r\n" + 65535 * "x", "INSERTED 1"),
        ("delete 1", "DELETED"),
    ],
    "a job without its end": [("put 0 0 1 1\r\nabc", "EXPECTED_CRLF\r\nUNKNOWN_COMMAND"), ("delete 9", "NOT_FOUND")],
    "delete": [
        ("put 0 0 9 0\r\n", "INSERTED 1"),
        ("put 0 0 9 0\r\n", "INSERTED 2"),
        ("2>delete 2", "DELETED"),
        ("reserve", "RESERVED 1 0\r\n"),
        ("2>delete 1", "NOT_FOUND"),
        ("2>touch 1", "NOT_FOUND"),
        ("2>release 1 0 0", "NOT_FOUND"),
        ("touch 1", "TOUCHED"),
        ("delete 1", "DELETED"),
        ("delete 1", "NOT_FOUND"),
    ],
    "one row of ids for all tubes": [
        ("use abc", "USING abc"),
        ("put 999999 0 0 0\r\n", "INSERTED 1"),
        ("use def", "USING def"),
        ("put 99 0 0 0\r\n", "INSERTED 2"),
        ("watch abc", "WATCHING 2"),
        ("watch def", "WATCHING 3"),
        ("reserve", "RESERVED 2 0\r\n"),
    ],
    "the time for a job": [
        ("put 0 0 0 0\r\n", "INSERTED 1"),
        ("put 0 0 4294967295 0\r\n", "INSERTED 2"),
        ("stats-job 1", "*\nttr: 1\n*"),
        ("stats-job 2", "*\nttr: 4294967295\n*"),
        ("reserve-job 2", "RESERVED 2 0\r\n"),
        ("stats-job 2", "*\ntime-left: 429496729[45]\n*"),
    ],
    "the end of the time is near": [
        ("put 0 0 1 0\r\n", "INSERTED 1"),
        ("reserve-with-timeout 0", "RESERVED 1 0\r\n"),
        ("reserve-with-timeout 0", "DEADLINE_SOON"),
        ("reserve", "DEADLINE_SOON"),
        ("put 0 0 1 0\r\n", "INSERTED 2"),
        ("reserve-job 2", "RESERVED 2 0\r\n"),
        ("release 1 0 0", "RELEASED"),
        ("reserve", "RESERVED 1 0\r\n"),
    ],
    "reserve a job by its id": [
        ("put 0 0 9 0\r\n", "INSERTED 1"),
        ("put 0 100 9 0\r\n", "INSERTED 2"),
        ("reserve-job 1", "RESERVED 1 0\r\n"),
        ("reserve-job 1", "NOT_FOUND"),
        ("2>reserve-job 1", "NOT_FOUND"),
        ("bury 1 0", "BURIED"),
        ("2>reserve-job 1", "RESERVED 1 0\r\n"),
        ("2>reserve-job 2", "RESERVED 2 0\r\n"),
        ("2>release 2 0 0", "RELEASED"),
        ("peek-ready", "FOUND 2 0\r\n"),
        ("stats-job 2", "*\ndelay: 0\n*reserves: 1\ntimeouts: 0\nreleases: 1\n*"),
    ],
    "closing and quitting give jobs back": [
        ("put 0 0 100 0\r\n", "INSERTED 1"),
        ("2>reserve", "RESERVED 1 0\r\n"),
        ("2>close", ""),
        ("reserve", "RESERVED 1 0\r\n"),
        ("release 1 0 0", "RELEASED"),
        ("2>reserve", "RESERVED 1 0\r\n"),
        ("2>quit", ""),
        ("reserve", "RESERVED 1 0\r\n"),
        ("stats-job 1", "*\nreserves: 4\ntimeouts: 0\nreleases: 1\n*"),
    ],
    "a pause": [
        ("put 0 0 9 0\r\n", "INSERTED 1"),
        ("pause-tube default 1000", "PAUSED"),
        ("reserve-with-timeout 0", "TIMED_OUT"),
        ("stats-tube default", "*\ncmd-pause-tube: 1\npause: 1000\npause-time-left: 999\n*"),
        ("2>reserve", ""),
        ("pause-tube default 0", "PAUSED"),
        ("2>", "RESERVED 1 0\r\n"),
    ],
    "lists of tubes": [
        ("watch w", "WATCHING 2"),
        ("use u", "USING u"),
        ("list-tubes", "OK 22\r\n---\n- default\n- w\n- u\n"),
        ("list-tube-used", "USING u"),
        ("list-tubes-watched", "OK 18\r\n---\n- default\n- w\n"),
        ("ignore default", "WATCHING 1"),
        ("ignore w", "NOT_IGNORED"),
        ("ignore x", "WATCHING 1"),
        ("use default", "USING default"),
        ("list-tubes", "OK 18\r\n---\n- default\n- w\n"),
    ],
    "the figures of a job": [
        ("put 7 0 9 5\r\nhello", "INSERTED 1"),
        (
            "stats-job 1",
            "OK [0-9]+\r\n---\nid: 1\ntube: \"?default\"?\nstate: ready\npri: 7\nage: 0\ndelay: 0\nttr: 9\n"
            "time-left: 0\nfile: 0\nreserves: 0\ntimeouts: 0\nreleases: 0\nburies: 0\nkicks: 0\n",
        ),
    ],
    "the figures of a tube": [
        ("put 7 0 9 5\r\nhello", "INSERTED 1"),
        ("put 1024 0 9 5\r\nhello", "INSERTED 2"),
        ("put 0 99 9 5\r\nhello", "INSERTED 3"),
        ("2>reserve", "RESERVED 1 5\r\nhello"),
        (
            "stats-tube default",
            "OK [0-9]+\r\n---\nname: \"?default\"?\ncurrent-jobs-urgent: 0\ncurrent-jobs-ready: 1\n"
            "current-jobs-reserved: 1\ncurrent-jobs-delayed: 1\ncurrent-jobs-buried: 0\n"
            "total-jobs: 3\ncurrent-using: 2\ncurrent-watching: 2\n"
            "current-waiting: 0\ncmd-delete: 0\ncmd-pause-tube: 0\npause: 0\npause-time-left: 0\n",
        ),
    ],
}  # fmt: skip


@pytest.mark.row("tubes:H1")
@pytest.mark.parametrize("title", STORIES)
async def test_scenarios_match_beanstalkd(server: Server, title: str) -> None:
    clients: dict[str, TubeClient] = {}
    for said, heard in STORIES[title]:
        who, line = ("2", said[2:]) if said.startswith("2>") else ("1", said)
        if who not in clients:
            clients[who] = await server.client()
        client = clients[who]
        if line == "close":
            await clients.pop(who).aclose()
            await eventually(lambda: connected(server, len(clients)))
        elif line == "quit":
            with pytest.raises(TubeDisconnected):
                await clients.pop(who).exchange(b"quit\r\n")
            await eventually(lambda: connected(server, len(clients)))
        elif not heard:
            await client.exchange(f"{line}\r\n".encode(), 0)
            await eventually(lambda: waiting(server))
        else:
            answers = 1 + heard.count("\r\nUNKNOWN") + heard.count("\r\nUSING")
            replies = await client.exchange(b"" if said == "2>" else f"{line}\r\n".encode(), answers)
            assert_heard(b"".join(replies).decode(), heard)


def assert_heard(got: str, heard: str) -> None:
    """Match a reply, with patterns for elapsed time and optional quotes, and `*` for further statistics."""
    if "\n---\n" in heard or "*" in heard:
        pattern = heard.replace("*", "(?s:.*)")
        assert re.fullmatch(f"{pattern}\r\n" if "*" not in heard else f"{pattern}", got), got
    else:
        assert got == f"{heard}\r\n"


async def connected(server: Server, count: int) -> bool:
    """Return whether the expected number of other clients is connected."""
    async with await server.client() as client:
        return (await client.stats())["current-connections"] == count + 1


async def waiting(server: Server) -> bool:
    """Return whether a client is blocked in a reserve."""
    async with await server.client() as client:
        return (await client.stats())["current-waiting"] == 1
