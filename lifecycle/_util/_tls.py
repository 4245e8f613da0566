"""Explain failed TLS handshakes, for node links and store clients."""

import ssl
from typing import Final

_CERTIFICATE_ALERTS: Final = {
    "ACCESS_DENIED": "access is denied",
    "BAD_CERTIFICATE": "it may be missing, expired, not yet valid, for another name or from another authority",
    "CERTIFICATE_EXPIRED": "it has expired",
    "CERTIFICATE_REQUIRED": "one is required, but none was presented",
    "CERTIFICATE_REVOKED": "it was revoked",
    "CERTIFICATE_UNKNOWN": "it failed verification",
    "DECRYPT_ERROR": "its signature is invalid, or is from another authority with the same name",
    "HANDSHAKE_FAILURE": "either side may lack a certificate, or they share no cipher",
    "UNKNOWN_CA": "its authority is not trusted",
    "UNSUPPORTED_CERTIFICATE": "its type or extended key usage does not allow this use",
}
_PLAIN_TEXT: Final = ("HTTP_REQUEST", "WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")


def tls_reason(error: BaseException | None) -> str:
    """Return OpenSSL's name for a failure, or an empty string if the connection only closed or broke."""
    reason = (getattr(error, "reason", None) or "") if isinstance(error, ssl.SSLError) else ""
    return "" if "EOF" in reason else reason


def is_certificate_alert(error: BaseException | None) -> bool:
    """Return whether the other side rejected this side's certificate.

    In TLS 1.3, a client learns that only after its handshake, in place of the first response.
    """
    return tls_reason(error).partition("ALERT_")[2] in _CERTIFICATE_ALERTS


def describe_tls_failure(error: BaseException | None, other: str, own: str) -> str:
    """Explain a handshake error. `other` names the other side, and `own` this side's certificate."""
    reason = tls_reason(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"{other}'s certificate failed verification: {error.verify_message.rstrip('.')}"
    if is_certificate_alert(error):
        return f"{other} rejected {own}: {_CERTIFICATE_ALERTS[reason.partition('ALERT_')[2]]} ({reason})"
    if reason == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
        return f"{other} presented no certificate"
    if reason == "NO_SHARED_CIPHER":
        return f"{own} is missing, or {other} supports none of the enabled ciphers ({reason})"
    if reason in _PLAIN_TEXT:
        return f"{other} does not use TLS ({reason})"
    if "PROTOCOL" in reason:
        return f"{other} supports none of the enabled TLS versions ({reason})"
    if reason:
        return f"the TLS handshake failed ({reason})"
    return f"{other} closed the connection during the TLS handshake; it may not support TLS, or may have rejected {own}"
