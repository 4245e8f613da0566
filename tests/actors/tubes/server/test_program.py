"""Startup, options, signals and shutdown of `tenure tubes`."""

import socket
from pathlib import Path
from signal import SIGINT, SIGTERM, SIGUSR1

import pytest

from actors.cli._commands._tubes import parser
from actors.testing import eventually
from actors.tubes import (
    LogFailed,
    TubeClient,
    TubeDisconnected,
    TubeDraining,
    TubeJob,
    TubeJobTooBig,
    TubeServer,
    TubeSettings,
)
from actors.tubes._program._serve import _run
from actors.tubes._program._startup import _settings
from tests._scale import scaled

from ._programs import running
from ._servers import outcome, waiting

pytestmark = pytest.mark.system


async def test_client_can_connect_during_startup() -> None:
    async with running("--slots", 4) as program, await program.connect() as client:
        figures = await client.stats()
        assert (figures["uptime"], figures["total-connections"], figures["current-connections"]) == (0, 1, 1)
        assert (figures["pid"], figures["version"]) == (program.process.pid, "1.13")
        assert await client.put(b"") == 1


@pytest.mark.row("tubes:H16")
async def test_address_can_be_reused_immediately() -> None:
    """A shutdown that waits for the client until its deadline is unclean, and exits with status 1."""
    address = None
    for number in scaled((SIGTERM, SIGINT), (SIGTERM, SIGINT, SIGTERM)):
        async with running(address=address) as program:
            address = program.address
            async with await program.connect() as client:
                assert await client.put(b"") == 1  # it is another server
                async with waiting(client.reserve()) as wait:
                    assert await program.end(number) == (0, "")
                assert wait.result == TubeJob(1, b"") or wait.result is TubeDisconnected


async def test_socket_file_is_removed_on_exit(tmp_path: Path) -> None:
    path = tmp_path / "tubes"
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))
    async with running(address=f"unix:{path}") as program, await program.connect() as client:
        assert await client.put(b"x") == 1
        assert await client.peek(1) == TubeJob(1, b"x")
        assert await program.end() == (0, "")
    assert not path.exists()


async def test_non_socket_file_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "notes"
    path.write_text("mine", encoding="utf-8")
    async with running(address=f"unix:{path}") as program:
        status, errors = await program.ended()
    assert (status, errors.count("\n")) == (111, 1)
    assert path.read_text(encoding="utf-8") == "mine"


async def test_address_in_use_is_an_error() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        async with running(address=f"127.0.0.1:{port}") as program:
            status, errors = await program.ended()
    assert (status, errors.count("\n")) == (111, 1)
    assert str(port) in errors


async def test_socket_activation() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host, port = listener.getsockname()
        client = await TubeClient.connect(f"{host}:{port}")  # before there is any server
        async with running(descriptor=listener.fileno()) as program, client:
            assert await client.put(b"") == 1
            assert await program.end() == (0, "")


async def test_socket_activation_warns_that_it_ignores_the_address_options() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        client = await TubeClient.connect(f"127.0.0.1:{port}")
        async with running("-l", "127.0.0.1", "-p", port, descriptor=listener.fileno()) as program, client:
            assert await client.put(b"") == 1
            status, errors = await program.end()
    assert status == 0
    assert f"ignoring -l 127.0.0.1 -p {port}, because it has inherited its socket" in errors


@pytest.mark.row("tubes:H12")
async def test_sigusr1_enters_drain_mode() -> None:
    async with running("-z", 10) as program, await program.connect() as client:
        assert await client.put(bytes(10)) == 1
        assert await outcome(client.put(bytes(11))) is TubeJobTooBig
        program.process.send_signal(SIGUSR1)

        async def is_draining() -> bool:
            return (await client.stats())["draining"] == "true"

        await eventually(is_draining, within=30)
        assert await outcome(client.put(b"")) is TubeDraining
        assert await client.reserve() == TubeJob(1, bytes(10))


@pytest.mark.parametrize("arguments", [["-z", "-1"], ["--slots", "0"]])
async def test_invalid_arguments_are_refused(arguments: list[str]) -> None:
    async with running(*arguments) as program:
        status, errors = await program.ended()
    assert status == 2
    assert arguments[0] in errors


@pytest.mark.row("tubes:H15")
async def test_clients_that_vanish_while_they_wait_leave_their_jobs() -> None:
    """The kernel reports the hangup even if pipelined commands are still unread."""
    async with running("--slots", 4) as program, await program.connect() as producer:
        host, port = program.address.split(":")
        for behind in (b"", 5000 * b"list-tubes\r\n"):
            for tubes in (b"", b"watch a\r\nwatch b\r\n"):
                with socket.create_connection((host, int(port))) as gone:
                    gone.sendall(tubes + b"reserve\r\n" + behind)

                    async def is_waiting(count: int = 1) -> bool:
                        return (await producer.stats())["current-waiting"] == count

                    await eventually(is_waiting, within=30)
                    # Closes with a TCP reset.
                    gone.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\x01\0\0\0\0\0\0\0")
                await eventually(lambda: is_waiting(0), within=30)
                job = await producer.put(b"")
                assert (await producer.stats_job(job))["reserves"] == 0
                await producer.delete(job)
        assert await program.end() == (0, "")


async def test_an_inherited_socket_file_is_kept(tmp_path: Path) -> None:
    path = tmp_path / "tubes"
    with socket.create_server(str(path), family=socket.AF_UNIX) as listener:
        async with running(descriptor=listener.fileno(), address=f"unix:{path}") as program:
            async with await program.connect() as client:
                assert await client.put(b"") == 1
            assert await program.end() == (0, "")
    assert path.is_socket()


async def test_beanstalkd_flags_are_accepted() -> None:
    async with running("-VV", "-c", "-n", "-s", 1, "-z", 2**31) as program, await program.connect() as client:
        await client.put(b"secret")
        stats = await client.stats()
        status, log = await program.end()
    assert (status, stats["max-job-size"], stats["binlog-max-size"]) == (0, 2**30, 65536)
    for expected in ("-c and -n are ignored", f"Listening on {program.address}", " connected", "Put(6 bytes)"):
        assert expected in log
    assert "secret" not in log


@pytest.mark.parametrize(
    ("flags", "sync"), [("", "always"), ("-f0 -F", "never"), ("-F -f0", "always"), ("-F -f 9", 0.009)]
)
def test_the_last_fsync_flag_wins(flags: str, sync: object) -> None:
    assert _settings(parser().parse_args(flags.split())).sync == sync


async def test_an_unknown_user_is_refused() -> None:
    async with running("-u", "no-such-user") as program:
        assert await program.ended() == (2, "tenure tubes: cannot run as user 'no-such-user': no such user\n")


@pytest.mark.actor_system(unread_failures=LogFailed)
async def test_a_failed_final_fsync_is_reported(tmp_path, monkeypatch, capsys):
    def broken(_):
        raise OSError("injected")

    async def put_then_stop():
        async with await TubeClient.connect("{}:{}".format(*listener.getsockname())) as client:
            await client.put(b"")
        monkeypatch.setattr("actors.tubes._wal._log.sync_file", broken)
        yield SIGTERM

    settings, signals = TubeSettings(directory=tmp_path, sync="never"), put_then_stop()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert await _run(lambda: TubeServer(settings, listeners=[listener]), [listener], signals) == 1
    await signals.aclose()
    assert "unclean shutdown" in capsys.readouterr().err
