"""TCP and TLS connection setup."""

import os
import socket
import ssl
from typing import cast

import attrs
import trio

from lifecycle._util._fork import close_in_child
from lifecycle._util._thread_limit import on_thread_limit
from lifecycle._util._tls import describe_tls_failure

from .._errors import CertificateRefused, NotSent
from ._endpoint import Endpoint, TlsFiles


class _KeyIsEncrypted(Exception):
    pass


@attrs.define
class StoreDialer:
    """A connection factory with a timeout of `limit` seconds, including the TLS handshake.

    The server's certificate chain and host name are always verified. TLS files are loaded on first use and after a
    failed handshake, so certificates can be rotated without a restart.
    """

    tls: TlsFiles = attrs.field(factory=TlsFiles)
    limit: float = 2.0
    _context: ssl.SSLContext | None = attrs.field(default=None, init=False)
    _reading: trio.CapacityLimiter = attrs.field(factory=lambda: trio.CapacityLimiter(1), init=False)

    async def __call__(self, endpoint: Endpoint) -> trio.abc.Stream:
        """Connect to `endpoint`. Raises `NotSent`, which wraps `CertificateRefused` for TLS failures."""
        problem = f"connection timed out after {self.limit:g} s"
        with trio.move_on_after(self.limit), on_thread_limit(NotSent):
            try:
                stream = await trio.open_tcp_stream(endpoint.host, endpoint.port)
                close_in_child(stream.socket)
            except OSError as error:
                raise NotSent(f"cannot connect: {_connect_problem(error)}") from error
            problem = f"the TLS handshake timed out after {self.limit:g} s; the server may not support TLS"
            return await self._secured(stream, endpoint) if endpoint.tls else stream
        raise NotSent(problem)

    async def _secured(self, stream: trio.SocketStream, endpoint: Endpoint) -> trio.abc.Stream:
        try:
            context = await self.context(endpoint)
            secured = trio.SSLStream(stream, context, server_hostname=endpoint.host, https_compatible=True)
            await secured.do_handshake()
        except trio.BrokenResourceError as error:
            await trio.aclose_forcefully(stream)
            raise self.refusal(endpoint, error.__cause__) from error
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return secured

    def refusal(self, endpoint: Endpoint, cause: BaseException | None) -> NotSent:
        """Return the error for a failed handshake, and reload the TLS files for the next one."""
        self._context = None
        problem = describe_tls_failure(cause, "the server", "the client certificate")
        return NotSent(problem, CertificateRefused(str(endpoint), problem))

    def reload_after(self, error: BaseException) -> None:
        """Reload the TLS files for the next connection if `error` reports a certificate as rejected."""
        if isinstance(error, NotSent) and isinstance(error.error, CertificateRefused):
            self._context = None

    async def context(self, endpoint: Endpoint) -> ssl.SSLContext:
        """Return the cached TLS context, loading it if necessary. Raises `NotSent` wrapping `CertificateRefused`."""
        if self._context is None:
            try:
                with on_thread_limit(NotSent):
                    self._context = await trio.to_thread.run_sync(_load, self.tls, limiter=self._reading)
            except (OSError, _KeyIsEncrypted) as error:
                problem = _loading_problem(self.tls, error)
                raise NotSent(problem, CertificateRefused(str(endpoint), problem)) from error
        return self._context


def _connect_problem(error: OSError) -> str:
    """Describe the last connection attempt's error. Trio's own message only says that all attempts failed."""
    cause = error.__cause__
    if isinstance(cause, BaseExceptionGroup):
        cause = cast("BaseExceptionGroup[BaseException]", cause).exceptions[-1]
    if isinstance(cause, OSError):
        error = cause
    if error.errno and not isinstance(error, socket.gaierror):
        return os.strerror(error.errno)
    return error.strerror or "unknown error"


def _load(files: TlsFiles) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=files.ca)
    context.set_alpn_protocols(["http/1.1"])
    if files.cert is not None:
        context.load_cert_chain(files.cert, files.key, password=_refuse_password)
    return context


def _refuse_password() -> str:
    raise _KeyIsEncrypted  # OpenSSL would otherwise prompt on the terminal.


def _loading_problem(files: TlsFiles, error: Exception) -> str:
    names = ", ".join(name for name in (files.ca, files.cert, files.key) if name is not None)
    if isinstance(error, _KeyIsEncrypted):
        return f"the private key {files.key or files.cert} is encrypted, which is not supported"
    if isinstance(error, ssl.SSLError):
        return f"invalid or mismatched certificate and key in {names} ({error.reason or 'not PEM'})"
    return f"cannot read {names}: {getattr(error, 'strerror', None) or 'unknown error'}"
