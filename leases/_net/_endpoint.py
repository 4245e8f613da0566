"""Server addresses and TLS settings."""

import attrs


@attrs.frozen
class Endpoint:
    """A server's address. `host` is a name or an IP address; an IPv6 address has no brackets."""

    host: str
    port: int
    tls: bool = False

    @property
    def authority(self) -> str:
        """`host:port`, as in a URL."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def __str__(self) -> str:
        return self.authority


@attrs.frozen
class TlsFiles:
    """Paths of PEM files: the CA bundle (None for the system's), and an optional client certificate and unencrypted
    key.
    """

    ca: str | None = None
    cert: str | None = None
    key: str | None = None
