"""Log records for refused connections and duplicate node names. Uses real sockets on loopback."""

import logging
import re
import shutil
import ssl
import subprocess
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from functools import partial

import pytest
import trio
import trustme

from actors.testing import eventually
from tests._missing import skip_or_fail
from tests.project.tutorial_runner import marked_blocks
from tests.transport.link.test_nodes import Node, accepting, contexts
from transport.link import TcpAddress

AUTHORITY = trustme.CA()
EXPIRED = {"not_after": datetime(2020, 1, 1, tzinfo=UTC)}
EARLY = {"not_before": datetime(2100, 1, 1, tzinfo=UTC), "not_after": datetime(2101, 1, 1, tzinfo=UTC)}


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


@asynccontextmanager
async def dialing(node, address, tls=None):
    dialer = node.dialer(address, tls)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(dialer.run)
        yield dialer
        nursery.cancel_scope.cancel()


async def refusal_logs(caplog, server, client):
    """Return the only warnings of the acceptor and of the dialer after repeated attempts."""
    async with accepting(Node("b"), tls=server) as acceptor, dialing(Node("a"), acceptor.address, client) as dialer:
        await eventually(lambda: dialer.dials > 2 and acceptor.refused.total() > 1)
    at_acceptor, at_dialer = sorted(warnings(caplog), key=lambda text: text.endswith("Retrying."))
    assert at_dialer.endswith("Retrying.")
    return at_acceptor, at_dialer


@pytest.mark.parametrize(
    "version",
    [pytest.param(ssl.TLSVersion.TLSv1_2, marks=pytest.mark.system), ssl.TLSVersion.TLSv1_3],
    ids=["1.2", "1.3"],
)
@pytest.mark.parametrize(
    ("issue", "acceptor_says", "dialer_says"),
    [
        (lambda: AUTHORITY.issue_cert("a", **EXPIRED), "certificate has expired", "node's certificate: it has expired"),
        (lambda: AUTHORITY.issue_cert("a", **EARLY), "certificate is not yet valid", "not yet valid"),
        (lambda: trustme.CA().issue_cert("a"), "issuer certificate", "its authority is not trusted"),
        (lambda: None, "presented no certificate", "none was presented|may lack a certificate"),
        (lambda: AUTHORITY.issue_cert("c"), "its certificate is for c", "lists the node's name"),
    ],
    ids=["expired", "early", "foreign", "missing", "misnamed"],
)
async def test_both_nodes_log_why_a_client_certificate_is_refused(caplog, version, issue, acceptor_says, dialer_says):
    server, client = contexts(AUTHORITY)[0], ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.maximum_version = version
    AUTHORITY.configure_trust(client)
    if certificate := issue():
        certificate.configure_cert(client)
    at_acceptor, at_dialer = await refusal_logs(caplog, server, client)
    assert acceptor_says in at_acceptor
    assert re.search(dialer_says, at_dialer)


def client_context():
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    AUTHORITY.configure_trust(client)
    return client


async def test_both_nodes_log_an_expired_server_certificate(caplog):
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    AUTHORITY.issue_cert("b", "127.0.0.1", **EXPIRED).configure_cert(server)
    at_acceptor, at_dialer = await refusal_logs(caplog, server, client_context())
    assert "rejected this node's certificate: it has expired" in at_acceptor
    assert "certificate has expired" in at_dialer


async def test_plain_text_against_tls(caplog):
    at_acceptor, at_dialer = await refusal_logs(caplog, contexts(AUTHORITY)[0], None)
    assert "the peer does not use TLS" in at_acceptor
    assert "requires TLS, but this node has no `tls_client`" in at_dialer


async def test_tls_against_plain_text(caplog):
    at_acceptor, at_dialer = await refusal_logs(caplog, None, client_context())
    assert "uses TLS, but this node has no `tls_server`" in at_acceptor
    assert re.search("does not use TLS|may not support TLS", at_dialer)


async def test_dialer_suspects_its_certificate_if_the_server_sends_no_alert():
    async def hang_up(stream):
        await trio.SSLStream(stream, contexts(AUTHORITY, mutual=False)[0], server_side=True).do_handshake()

    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, hang_up, 0, host="127.0.0.1"))
        address = TcpAddress(*listener.socket.getsockname())
        async with dialing(Node("a"), address, client_context()) as dialer:
            failure = await eventually(lambda: dialer.failure)
        nursery.cancel_scope.cancel()
    assert failure.code == "tls"
    assert "may have rejected this node's certificate" in str(failure)


@pytest.mark.parametrize(("is_tls", "data"), [(True, b""), (False, b""), (False, b"AUTH hunter2\r\n\r\n")])
async def test_probes_and_other_protocols_cause_no_warning_and_are_not_quoted(caplog, is_tls, data):
    caplog.set_level(logging.INFO)
    async with accepting(Node("b"), tls=contexts(AUTHORITY)[0] if is_tls else None) as acceptor:
        async with await trio.open_tcp_stream("127.0.0.1", acceptor.address.port) as stream:
            await stream.send_all(data)
        await eventually(acceptor.refused.total)
    assert not warnings(caplog)
    assert "Cannot connect with" in caplog.text
    assert "hunter2" not in caplog.text


@pytest.mark.system
async def test_documented_certificates_pass_strict_verification(tmp_path):
    if not shutil.which("openssl"):
        skip_or_fail("needs openssl")
    (block,) = marked_blocks("test_documented_certificates_pass_strict_verification")
    authority, *per_node = block.replace("\\\n", " ").replace("10.0.0.5", "127.0.0.1").splitlines()
    for command in (authority, *per_node, *(line.replace("bank", "shop") for line in per_node)):
        await trio.run_process(command, shell=True, cwd=tmp_path, stderr=subprocess.DEVNULL)
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for context, name in ((server, "bank"), (client, "shop")):
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN  # Python's default context.
        context.load_verify_locations(tmp_path / "ca.pem")
        context.load_cert_chain(tmp_path / f"{name}.pem", tmp_path / f"{name}.key")
    shop = Node("shop")
    async with accepting(Node("bank"), tls=server) as acceptor, dialing(shop, acceptor.address, client) as dialer:
        await eventually(lambda: dialer.failure or shop.opened)
        assert (dialer.failure, shop.opened) == (None, [("bank", False)])


# -- duplicate node names


def incarnation(node, name):
    return (link := node.links.to(name)) and link.peer.incarnation


@pytest.mark.parametrize("leaves", [pytest.param("gracefully", marks=pytest.mark.system), "killed"])
@pytest.mark.parametrize("old_dials", [True, False])
@pytest.mark.parametrize("new_dials", [True, False])
async def test_node_reconnects_after_another_with_its_name_has_gone(caplog, leaves, old_dials, new_dials):
    bank, old, new = Node("bank"), Node("web"), Node("web")

    @asynccontextmanager
    async def connected(node, dials):
        server, client = (bank, node) if dials else (node, bank)
        async with accepting(server) as acceptor, dialing(client, acceptor.address) as dialer:
            await eventually(lambda: incarnation(bank, "web") == node.links.me.incarnation)
            yield dialer

    async with connected(old, old_dials) as redialer:
        async with connected(new, new_dials) as dialer:
            if old_dials:
                await eventually(lambda: redialer.dials > 3)
                assert getattr(redialer.failure, "code", None) == "stale"
                assert sum("two running nodes have the same name" in text for text in warnings(caplog)) == 2
            assert len(bank.opened) == 2
            assert sum("Two processes are named 'web'" in text for text in warnings(caplog)) == 1
            if leaves == "gracefully":
                await eventually(lambda: new.links.to("bank"))
                dialer.stop()
                for link in new.links:
                    link.close()
                await new.links.gone("bank")
        await eventually(lambda: incarnation(bank, "web") == old.links.me.incarnation)
    assert bank.opened == [("web", False), ("web", True), ("web", True)]
