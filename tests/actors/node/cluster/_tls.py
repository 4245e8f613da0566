"""Node certificates from a test CA."""

import ssl
from typing import Any

import trustme

from actors.node import NodeSettings


def tls(authority: trustme.CA, *names: str) -> dict[str, Any]:
    """Return the TLS arguments of `NodeSettings` for a certificate with these names."""
    certificate = authority.issue_cert(*names)
    server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server.verify_mode = ssl.CERT_REQUIRED
    client = ssl.create_default_context()
    for context in (server, client):
        authority.configure_trust(context)
        certificate.configure_cert(context)
    return {"tls_server": server, "tls_client": client}


def secured(authority: trustme.CA, name: str, **settings: Any) -> NodeSettings:
    """A node on loopback with a certificate for its id."""
    return NodeSettings(name, **{**tls(authority, name, "127.0.0.1"), **settings})
