"""The servers, the proxy and the certificates that the tests of leases use."""

import os
import shutil
import signal
import ssl
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest
import trio

from actors.testing import eventually
from tests.leases import _etcd
from tests.leases._certificates import Certificates
from tests.leases._etcd import EtcdCluster, EtcdServer, find_etcd, require_etcd, store_url
from tests.leases._etcd_queries import EtcdFailed
from tools.conformance import ROOT

Connect = Callable[[str], Awaitable[trio.SocketStream]]

KEY = "YQ=="  # "a" in base64


@pytest.fixture
def server() -> Iterator[EtcdServer]:
    with EtcdServer() as server:
        yield server


def alive(process_id: int) -> bool:
    """Return whether the process exists, even as a zombie."""
    return Path(f"/proc/{process_id}").exists()


def program(process_id: int) -> Path:
    return Path(f"/proc/{process_id}/exe").resolve()


async def put(server: EtcdServer) -> int:
    answer = await server.call("/v3/kv/put", {"key": KEY, "value": KEY})
    return int(answer["header"]["revision"])


async def count(server: EtcdServer) -> int:
    return int((await server.call("/v3/kv/range", {"key": KEY})).get("count", 0))


# -- a server


@pytest.mark.parametrize("binary", ["default", "alternate"])
async def test_server_runs_directly_and_cleans_up(binary: _etcd.Binary) -> None:
    with EtcdServer(binary) as server:
        process_id, place = server.process_id, server.place
        assert program(process_id) == server.program.resolve()
        assert (await server.call("/v3/maintenance/status", {}))["version"].startswith("3.")
        assert place.exists()
        server.pause()  # a paused server must be terminated too
    assert not alive(process_id)
    assert not place.exists()
    server.stop()


async def test_data_survives_a_kill_and_a_wipe_changes_the_cluster(server: EtcdServer) -> None:
    revision = await put(server)
    cluster = (await server.call("/v3/kv/range", {"key": KEY}))["header"]["cluster_id"]
    first = server.process_id
    await server.restart()
    assert server.process_id != first
    assert not alive(first)
    assert (await count(server), await server.revision()) == (1, revision)
    await server.restart(empty=True, same_identity=True)
    assert (await count(server), await server.revision()) == (0, 1)
    assert (await server.call("/v3/kv/range", {"key": KEY}))["header"]["cluster_id"] == cluster
    await server.restart(empty=True)
    assert (await server.call("/v3/kv/range", {"key": KEY}))["header"]["cluster_id"] != cluster
    await server.terminate()
    assert not server.running
    server.launch()
    await server.ready()


async def test_a_paused_server_takes_connections_and_answers_nothing(server: EtcdServer) -> None:
    server.pause()
    stream = await trio.open_tcp_stream("127.0.0.1", server.port)
    await stream.aclose()
    assert not await trio.to_thread.run_sync(server.healthy, 0.2)
    server.resume()
    await server.ready()


async def test_compaction_leases_and_logins(server: EtcdServer) -> None:
    first = await put(server)
    second = await put(server)
    assert await server.compact() == second
    with pytest.raises(EtcdFailed, match="compacted"):
        await server.call("/v3/kv/range", {"key": KEY, "revision": str(first)})
    await server.call("/v3/lease/grant", {"ID": "77", "TTL": "60"})
    assert await server.leases() == {77}
    await server.enable_auth("secret")
    with pytest.raises(EtcdFailed):
        await server.call("/v3/kv/range", {"key": KEY})
    token = await server.log_in("root", "secret")
    await server.add_user("reader", "other", KEY, "Yg==", token=token)
    own = await server.log_in("reader", "other")
    await server.call("/v3/kv/put", {"key": KEY, "value": KEY}, token=own)
    with pytest.raises(EtcdFailed, match="permission denied"):
        await server.call("/v3/kv/put", {"key": "eg==", "value": KEY}, token=own)


def test_server_startup_failure_reports_its_cause() -> None:
    with pytest.raises(EtcdFailed, match="no-such-flag"):
        EtcdServer("default", "--no-such-flag").start()


def test_port_conflict_is_retried(server: EtcdServer) -> None:
    other = EtcdServer()
    other.port = server.port
    with other:
        assert other.port != server.port
        assert other.healthy()


@pytest.mark.parametrize("end", ["os.kill(os.getpid(), 9)", "raise SystemExit(3)", "server.pause()"])
@pytest.mark.system
def test_servers_exit_with_the_test_process(end: str) -> None:
    code = (
        "import os\n"
        "from tests.leases._etcd import EtcdServer\n"
        "server = EtcdServer()\n"
        "server.start()\n"
        "print(server.process_id, server.place, flush=True)\n"
        f"{end}\n"
    )
    ended = subprocess.run(
        [sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False
    )
    process_id, place = ended.stdout.split()
    limit = time.monotonic() + 10
    while alive(int(process_id)) and time.monotonic() < limit:
        time.sleep(0.01)
    assert not alive(int(process_id))
    if ended.returncode == -signal.SIGKILL:
        shutil.rmtree(place)  # the killed process could not clean up
    assert not Path(place).exists()


@pytest.mark.parametrize("binary", ["default", "alternate"])
def test_a_missing_program_skips_and_fails_in_ci(monkeypatch: pytest.MonkeyPatch, binary: _etcd.Binary) -> None:
    monkeypatch.setattr(_etcd, "find_etcd", dict.fromkeys(("default", "alternate")).get)
    monkeypatch.delenv("CI", raising=False)
    with pytest.raises(pytest.skip.Exception, match=f"etcd .{binary}. was not found: run `make servers`"):
        EtcdServer(binary)
    monkeypatch.setenv("CI", "true")
    with pytest.raises(pytest.fail.Exception, match="was not found"):
        require_etcd(binary)


def test_variables_select_the_etcd_binaries(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    first.touch(0o755)
    second.touch(0o755)
    monkeypatch.setenv("TENURE_TEST_ETCD", str(first))
    monkeypatch.delenv("TENURE_TEST_ETCD_ALTERNATE", raising=False)
    assert (find_etcd("default"), find_etcd("alternate")) == (first, first)
    monkeypatch.setenv("TENURE_TEST_ETCD_ALTERNATE", str(second))
    assert (find_etcd("default"), find_etcd("alternate")) == (first, second)


def test_unusable_binary_counts_as_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    def refused(path: object, mode: int) -> bool:
        return False

    monkeypatch.setattr(os, "access", refused)
    assert find_etcd("default") is None
    assert find_etcd("alternate") is None


def test_the_url_of_a_store() -> None:
    assert store_url("h:1,h:2", "a/é", rpc="gateway", password_file="/x y") == (
        "etcd://h:1,h:2/a/%C3%A9?rpc=gateway&password-file=%2Fx+y"
    )


# -- a cluster


@pytest.mark.system
async def test_a_cluster_loses_its_leader_and_its_quorum() -> None:
    with EtcdCluster() as cluster:
        processes = [member.process_id for member in cluster.members]
        killed = await cluster.kill_leader()
        second = await cluster.leader()
        assert second is not killed
        await put(second)
        await killed.restart()
        assert await count(killed) == 1
        paused = await cluster.pause_leader()
        assert await cluster.leader() not in (paused, second) or paused is second
        paused.resume()
        await cluster.ready()
        one, two = await cluster.followers()
        one.kill()
        two.pause()
        (alone,) = cluster.running
        await eventually(lambda: not alone.healthy(), within=10)  # noqa: ASYNC250  # its own timeout is short
        two.resume()
        await cluster.ready()
        processes += [member.process_id for member in cluster.members]
    assert not any(map(alive, processes))


# -- TLS


async def test_tls_with_and_without_certificates_of_clients() -> None:
    certificates = Certificates()
    with EtcdServer(tls=certificates, client_certificates=True) as server:
        assert await server.revision() == 1  # by a client with a certificate
        context = ssl.create_default_context(cafile=str(certificates.ca))
        with pytest.raises((ssl.SSLError, OSError)):  # a client without a certificate is rejected
            await trio.to_thread.run_sync(tls_request, server.port, context)
    stranger = Certificates()
    with EtcdServer(tls=certificates) as server:
        assert b"200 OK" in await trio.to_thread.run_sync(tls_request, server.port, context)
        with pytest.raises(ssl.SSLCertVerificationError):
            other = ssl.create_default_context(cafile=str(stranger.ca))
            await trio.to_thread.run_sync(tls_request, server.port, other)


def tls_request(port: int, context: ssl.SSLContext) -> bytes:
    import socket

    with (
        socket.create_connection(("127.0.0.1", port), timeout=5) as plain,
        context.wrap_socket(plain, server_hostname="127.0.0.1") as connection,
    ):
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: test\r\n\r\n")
        answer = connection.recv(1000)
        if not answer:
            raise ConnectionError("nothing was answered")
        return answer


def test_certificates_of_clients_have_a_common_name_if_it_is_given() -> None:
    from cryptography import x509

    certificates = Certificates()

    def common_names(pair: Path) -> list[str]:
        subject = x509.load_pem_x509_certificate(pair.read_bytes()).subject
        return [str(name.value) for name in subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]

    assert common_names(certificates.client("alice").cert) == ["alice"]
    assert common_names(certificates.client().cert) == []
    assert common_names(certificates.server().cert) == []
    assert certificates.client() is certificates.client()
