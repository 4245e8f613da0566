"""A server restarts with the right jobs after a clock step, and on a log file that was truncated."""

import time
from contextlib import asynccontextmanager

from actors import open_system
from actors.tubes import GetAddresses, TubeClient, TubeServer, TubeSettings


@asynccontextmanager
async def client_of(directory):
    async with open_system() as system:
        server = await system.spawn(lambda: TubeServer(TubeSettings(directory=directory), listen=[("127.0.0.1", 0)]))
        (address,) = await server.ask(GetAddresses())
        async with await TubeClient.connect(address) as client:
            yield client


async def test_delay_survives_a_step_of_the_clock(tmp_path, monkeypatch):
    real, error = time.time, [-7200]
    monkeypatch.setattr(time, "time", lambda: real() + error[0])
    async with client_of(tmp_path) as client:
        error[0] = 0
        id = await client.put(b"reminder", delay=3600)
    async with client_of(tmp_path) as client:
        assert 3500 < (await client.stats_job(id))["time-left"] <= 3600


async def test_log_that_ends_at_a_record_stays_readable(tmp_path):
    for count in range(1, 4):
        async with client_of(tmp_path) as client:
            await client.put(b"x" * 100)
            assert (await client.stats())["current-jobs-ready"] == count
        (log,) = tmp_path.rglob("log.1")
        log.write_bytes(log.read_bytes().rstrip(b"\0"))


async def test_empty_log_file_gives_a_warning(tmp_path, caplog):
    async with client_of(tmp_path) as client:
        await client.put(b"x")
    next(tmp_path.rglob("log.1")).write_bytes(b"")
    async with client_of(tmp_path):
        assert "log.1, which is empty" in caplog.text
