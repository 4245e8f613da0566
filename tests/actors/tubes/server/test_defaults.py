"""By default, a tube server keeps the jobs that it confirms, and accepts only local clients."""

import os
from signal import SIGKILL

import pytest

from actors import StartFailed, open_system
from actors.cli import main
from actors.tubes import GetAddresses, TubeClient, TubeJob, TubeServer, TubeSettings, TubeSettingsInvalid
from tests._ports import free_port

from ._programs import Program

CHOICE = r"TubeSettings\(directory=Path\(...\)\) .* or TubeSettings\(directory=None\)"


@pytest.mark.parametrize("flags", [[], ["-F"], ["--processes"], ["-b", "jobs", "--in-memory"]], ids=str)
def test_command_needs_exactly_one_place_for_its_jobs(flags, capsys):
    assert main(["tubes", "-p", "0", *flags]) == 2
    error = capsys.readouterr().err
    assert "-b DIR" in error
    assert "--in-memory" in error


def test_settings_need_a_directory():
    with pytest.raises(TubeSettingsInvalid, match=CHOICE):
        TubeSettings(slots=2)


async def test_server_needs_settings():
    with pytest.raises(TypeError, match="settings"):
        TubeServer(listen="127.0.0.1:0")
    async with open_system() as system:
        with pytest.raises(StartFailed, match=CHOICE):
            await system.spawn(TubeServer, None, "127.0.0.1:0")


async def test_each_put_is_fsynced_before_its_reply(tmp_path, monkeypatch):
    syncs, fdatasync = [], os.fdatasync
    monkeypatch.setattr(os, "fdatasync", lambda descriptor: syncs.append(fdatasync(descriptor)))
    async with open_system() as system:
        server = await system.spawn(TubeServer, TubeSettings(directory=tmp_path), "127.0.0.1:0")
        (address,) = await server.ask(GetAddresses())
        async with await TubeClient.connect(address) as client:
            for _ in range(10):
                syncs.clear()
                await client.put(b"job")
                assert syncs


@pytest.mark.system
async def test_command_listens_on_loopback_and_keeps_its_jobs(tmp_path):
    port = free_port()
    address, flags = f"127.0.0.1:{port}", ("-p", str(port), "-b", str(tmp_path), "-V")
    with Program(address, *flags) as program:
        async with await program.connect() as client:
            job = await client.put(b"job")
        await program.end(SIGKILL)
    with Program(address, *flags) as program:
        async with await program.connect() as client:
            assert await client.reserve() == TubeJob(job, b"job")
        assert f"Listening on {address} " in (await program.end())[1]
