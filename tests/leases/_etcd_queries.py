"""Direct etcd queries that bypass the client under test."""

import functools
import http.client
import json
import ssl
from typing import Any

import trio

from ._certificates import Certificates


class EtcdFailed(Exception):
    """An etcd test server failed. The message ends with the tail of its log."""


class EtcdQueries:
    """The query methods of an etcd test server."""

    port: int
    metrics_port: int
    tls: Certificates | None
    client_certificates: bool

    def failure(self, problem: str) -> EtcdFailed:
        """Return an error that includes the end of the server's log."""
        raise NotImplementedError

    def healthy(self, timeout: float = 2) -> bool:
        """Return whether the server has a quorum."""
        connection = http.client.HTTPConnection("127.0.0.1", self.metrics_port, timeout=timeout)
        try:
            connection.request("GET", "/health")
            answer = connection.getresponse()
            return answer.status == 200 and json.loads(answer.read()).get("health") == "true"
        except OSError, http.client.HTTPException, ValueError:
            return False
        finally:
            connection.close()

    def ask(self, path: str, request: dict[str, object], *, token: str = "", timeout: float = 5) -> dict[str, Any]:
        """Call the JSON gateway, such as `/v3/kv/range`.

        Raises `EtcdFailed` on an error reply and `OSError` on no reply.
        """
        connection: http.client.HTTPConnection
        if self.tls is None:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=timeout)
        else:
            context = ssl.create_default_context(cafile=str(self.tls.ca))
            if self.client_certificates:
                client = self.tls.client()
                context.load_cert_chain(client.cert, client.key)
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=timeout, context=context)
        try:
            headers = {"Authorization": token} if token else {}
            connection.request("POST", path, json.dumps(request), headers)
            answer = connection.getresponse()
            body = answer.read()
        finally:
            connection.close()
        if answer.status != 200:
            raise self.failure(f"answered {path} with {answer.status}: {body.decode(errors='replace')[:300]}")
        found: dict[str, Any] = json.loads(body)
        return found

    async def call(self, path: str, request: dict[str, object], *, token: str = "") -> dict[str, Any]:
        """Run `ask` without blocking Trio."""
        return await trio.to_thread.run_sync(functools.partial(self.ask, path, request, token=token))

    async def revision(self) -> int:
        """Return the current revision."""
        answer = await self.call("/v3/kv/range", {"key": "AA==", "limit": 1})
        return int(answer["header"]["revision"])

    async def compact(self, revision: int = 0) -> int:
        """Compact to a revision (by default the current one), wait for completion, and return the revision."""
        revision = revision or await self.revision()
        await self.call("/v3/kv/compaction", {"revision": str(revision), "physical": True})
        return revision

    async def leases(self) -> set[int]:
        """Return all lease IDs."""
        answer = await self.call("/v3/lease/leases", {})
        return {int(lease["ID"]) for lease in answer.get("leases", ())}

    async def enable_auth(self, password: str) -> None:
        """Create the `root` user and enable authentication."""
        await self.call("/v3/auth/user/add", {"name": "root", "password": password})
        await self.call("/v3/auth/role/add", {"name": "root"})
        await self.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        await self.call("/v3/auth/enable", {})

    async def log_in(self, user: str, password: str) -> str:
        """Log in and return the token."""
        answer = await self.call("/v3/auth/authenticate", {"name": user, "password": password})
        return str(answer["token"])

    async def add_user(self, name: str, password: str, first: str, end: str, *, token: str = "") -> None:
        """Add a user with read and write access from `first` up to `end`, both base64-encoded keys."""
        permission = {"permType": "READWRITE", "key": first, "range_end": end}
        await self.call("/v3/auth/user/add", {"name": name, "password": password}, token=token)
        await self.call("/v3/auth/role/add", {"name": name}, token=token)
        await self.call("/v3/auth/role/grant", {"name": name, "perm": permission}, token=token)
        await self.call("/v3/auth/user/grant", {"user": name, "role": name}, token=token)
