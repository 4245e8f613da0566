"""A certificate authority for TLS tests."""

import tempfile
import weakref
from datetime import datetime
from pathlib import Path

import attrs
import trustme


@attrs.frozen
class Pair:
    """The PEM files of a certificate chain and its private key."""

    cert: Path
    key: Path


class Certificates:
    """A temporary certificate authority and its directory."""

    def __init__(self) -> None:
        self._authority = trustme.CA()
        self._place = tempfile.TemporaryDirectory(prefix="tenure-certificates-")
        self._issued: dict[tuple[object, ...], Pair] = {}
        weakref.finalize(self, self._place.cleanup)
        self.ca = Path(self._place.name) / "ca.pem"
        """The file with the certificate of the authority."""
        self._authority.cert_pem.write_to_path(self.ca)

    def server(self, *names: str, not_after: datetime | None = None) -> Pair:
        """Issue a server certificate without a common name, for the given names or else for loopback."""
        return self._pair(names or ("127.0.0.1", "::1", "localhost"), None, not_after)

    def client(self, common_name: str | None = None, *, not_after: datetime | None = None) -> Pair:
        """Issue a client certificate with an optional common name."""
        return self._pair(("client.test",), common_name, not_after)

    def _pair(self, names: tuple[str, ...], common_name: str | None, not_after: datetime | None) -> Pair:
        asked = (names, common_name, not_after)
        if asked not in self._issued:
            made = self._authority.issue_cert(*names, common_name=common_name, not_after=not_after)
            stem = Path(self._place.name) / str(len(self._issued))
            pair = Pair(stem.with_suffix(".cert.pem"), stem.with_suffix(".key.pem"))
            for number, blob in enumerate(made.cert_chain_pems):
                blob.write_to_path(pair.cert, append=number > 0)
            made.private_key_pem.write_to_path(pair.key)
            pair.key.chmod(0o600)
            self._issued[asked] = pair
        return self._issued[asked]
