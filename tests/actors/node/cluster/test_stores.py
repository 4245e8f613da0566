"""A cluster of real processes that share a SQLite file or a PostgreSQL database."""

import signal

import pytest

from actors.testing import eventually
from tests.actors.node.cluster._processes import START, peer


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.system)])
def url(request, tmp_path):
    return f"sqlite:{tmp_path}/state.db" if request.param == "sqlite" else request.getfixturevalue("postgres_schema")


@pytest.mark.system
async def test_nodes_discover_each_other_and_drop_a_killed_member(url):
    settings = {"store": url, "ttl": 5, "listen": ["tcp://127.0.0.1:0"]}
    async with peer("a", **settings) as a, peer("b", **settings) as b:
        await eventually(lambda: "a" in b.others and "b" in a.others, START)
        assert await b.do("ask a hello") == "a: hello"
        a.signal(signal.SIGKILL)
        await eventually(lambda: not b.others, START)
