"""Authentication: shared logins, token refresh and rejected credentials."""

import json
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
import trio
import trio.testing

from leases import _errors
from leases._errors import NotSent
from leases._net._credentials import Credentials
from leases._net._endpoint import Endpoint
from leases.etcd._authenticator import REJECTION_CACHE_SECONDS
from leases.etcd._gateway import Gateway
from leases.etcd._protocol import CallKind, HttpStatusError, SentUnanswered
from leases.etcd._rpc_client import _ROUNDS, RpcClient
from leases.etcd._watch import ClusterIdTracker, WatchRange, open_watch
from tests.leases._etcd import EtcdServer
from tests.leases._etcd_queries import EtcdFailed

from ._fake_server import b64, refusal

A = Endpoint("a.test", 2379)
SECRET = "correct horse"

INVALID = refusal(401, 16, "etcdserver: invalid auth token")
INVALID_36 = HttpStatusError(401, b'{"code":16,"message":"etcdserver: invalid auth token","details":[]}')
OLD = refusal(400, 3, "etcdserver: revision of auth store is old")
WRONG = refusal(400, 3, "etcdserver: authentication failed, invalid user ID or password")
EMPTY = refusal(400, 3, "etcdserver: user name is empty")
NOT_ENABLED = refusal(400, 9, "etcdserver: authentication is not enabled")


class AuthServer:
    """A fake transport that issues auth tokens and accepts only the latest."""

    def __init__(self, password: str = SECRET) -> None:
        self.password = password
        self.number = 0
        self.attempts = 0
        self.login_fails: Exception | None = None
        self.refusal: HttpStatusError = INVALID
        self.tokens: list[str | None] = []
        self.enabled = True
        self.closed = 0  # the number of calls that will hit a closed connection

    async def call(
        self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, token: str | None, deadline: float
    ) -> bytes:
        await trio.sleep(0.1)
        if path == "/v3/auth/authenticate":
            assert token is None
            self.attempts += 1
            if self.login_fails is not None:
                raise self.login_fails
            if not self.enabled:
                raise NOT_ENABLED
            if json.loads(body) != {"name": "app", "password": self.password}:
                raise WRONG
            self.number += 1
            return json.dumps({"header": {}, "token": f"token.{self.number}"}).encode()
        if self.closed:
            self.closed -= 1
            raise SentUnanswered("closed", reused=True)
        self.tokens.append(token)
        if self.enabled and token != f"token.{self.number}":
            raise EMPTY if token is None else self.refusal
        return b"ok"

    def stream(self, *args: object, **options: object) -> object:
        raise AssertionError

    async def reset(self, endpoint: Endpoint) -> None:
        pass

    async def aclose(self) -> None:
        pass


@pytest.fixture
def variable(monkeypatch: pytest.MonkeyPatch) -> str:
    """Put the password in the environment. A file is read in a thread, which the virtual clock would not wait for."""
    monkeypatch.setenv("TEST_ETCD_PASSWORD", SECRET)
    return "TEST_ETCD_PASSWORD"


def calls_over(transport: AuthServer, variable: str | None) -> RpcClient:
    credentials = None if variable is None else Credentials("app", password_env=variable)
    return RpcClient(transport, [A], store="etcd", credentials=credentials, seed=1)  # type: ignore[arg-type]


async def ask(calls: RpcClient, kind: str = "read") -> bytes:
    return await calls.invoke("/v3/kv/x", b"{}", kind=kind, operation="get 'k'")  # type: ignore[arg-type]


@pytest.mark.parametrize("endpoints", [[A], [A, Endpoint("b.test", 2379), Endpoint("c.test", 2379)]], ids=["1", "3"])
@pytest.mark.parametrize(("first", "later", "within"), [(3.5, 3.5, 11), (9, 9, 16), (1000, 0, 6)])
async def test_slow_login_outlasts_its_callers(autojump_clock, variable, endpoints, first, later, within):
    class SlowServer(AuthServer):
        hashes = 0

        async def call(self, endpoint, path, body, **options):
            if path == "/v3/auth/authenticate":
                self.hashes += 1
                with trio.move_on_at(options["deadline"]) as scope:
                    await trio.sleep(first if self.hashes == 1 else later)
                if scope.cancelled_caught:
                    raise SentUnanswered("timed out")
            return await super().call(endpoint, path, body, **options)

    server, reply = SlowServer(), None
    calls = RpcClient(server, endpoints, store="etcd", credentials=Credentials("app", password_env=variable), seed=1)
    while reply is None and trio.current_time() < 30:
        with trio.move_on_after(1), suppress(_errors.StoreUnavailable):
            reply = await ask(calls)
    await calls.aclose()
    assert reply == b"ok"
    assert server.hashes <= len(endpoints) + 1
    assert trio.current_time() < within


# -- password sources


async def test_password_sources(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "password"
    for text in ("p\u00e4ss word", "p\u00e4ss word\n", "p\u00e4ss word\r\nmore\n"):
        file.write_bytes(text.encode())
        assert await Credentials("app", password_file=str(file)).read() == "p\u00e4ss word"
    monkeypatch.setenv("ETCD_PASSWORD", "secret")
    assert await Credentials("app", password_env="ETCD_PASSWORD").read() == "secret"
    monkeypatch.delenv("ETCD_PASSWORD")
    for nothing in (Credentials("app", password_env="ETCD_PASSWORD"), Credentials("app", password_file="/dev/null")):
        with pytest.raises(ValueError):
            await nothing.read()


async def test_unreadable_password_is_an_error(tmp_path: Path) -> None:
    missing = str(tmp_path / "none")
    for credentials, source in (
        (Credentials("app", password_file=missing), missing),
        (Credentials("app", password_env="NO_SUCH_VARIABLE"), "NO_SUCH_VARIABLE"),
    ):
        transport = AuthServer()
        calls = RpcClient(transport, [A], store="etcd", credentials=credentials)  # type: ignore[arg-type]
        with pytest.raises(_errors.LoginRefused) as caught:
            await ask(calls)
        assert source in str(caught.value)
        assert transport.attempts == 0


# -- tokens


async def test_no_login_without_credentials(autojump_clock: object) -> None:
    transport = AuthServer()
    with pytest.raises(_errors.LoginRefused) as caught:
        await ask(calls_over(transport, None))
    assert caught.value.user is None
    assert (transport.attempts, transport.tokens) == (0, [None])


async def test_many_calls_share_one_login(variable: str, autojump_clock: object) -> None:
    transport = AuthServer()
    calls = calls_over(transport, variable)
    async with trio.open_nursery() as nursery:
        for _ in range(12):
            nursery.start_soon(ask, calls)
    assert transport.attempts == 1
    assert set(transport.tokens) == {"token.1"}


@pytest.mark.parametrize("refusal", [INVALID, OLD, INVALID_36], ids=["invalid", "old", "3.6"])
@pytest.mark.parametrize("kind", ["read", "write", "keepalive", "admin"])
async def test_an_expired_token_is_renewed_once_and_the_calls_repeated(
    kind: str, refusal: HttpStatusError, variable: str, autojump_clock: object
) -> None:
    transport = AuthServer()
    transport.refusal = refusal
    calls = calls_over(transport, variable)
    await ask(calls)
    transport.number += 1  # no token is valid now
    transport.tokens.clear()
    async with trio.open_nursery() as nursery:
        for _ in range(2):  # the admin call concurrency limit
            nursery.start_soon(ask, calls, kind)
    assert transport.attempts == 2
    assert transport.tokens == ["token.1"] * 2 + ["token.3"] * 2


async def test_stale_rejection_does_not_invalidate_the_new_token(variable: str, autojump_clock: object) -> None:
    transport = AuthServer()
    calls = calls_over(transport, variable)
    assert calls.login is not None
    old = await calls.login.token()
    calls.login.expired(old)
    new = await calls.login.token()
    calls.login.expired(old)
    assert await calls.login.token() == new
    assert (old, new, transport.attempts) == ("token.1", "token.2", 2)


async def test_persistently_rejected_token_raises_login_refused(variable: str, autojump_clock: object) -> None:
    class Never(AuthServer):
        async def call(self, endpoint: Endpoint, path: str, *args: object, **options: object) -> bytes:
            answer = await super().call(endpoint, path, *args, **options)  # type: ignore[arg-type]
            if path != "/v3/auth/authenticate":
                raise INVALID
            return answer

    transport = Never()
    with pytest.raises(_errors.LoginRefused):
        await ask(calls_over(transport, variable))
    assert transport.attempts == 4


async def test_wrong_password_is_not_retried_in_a_loop(variable: str, autojump_clock: trio.testing.MockClock) -> None:
    transport = AuthServer("another")
    calls = calls_over(transport, variable)
    refused = 0

    async def one() -> None:
        nonlocal refused
        try:
            await ask(calls)
        except _errors.LoginRefused as error:
            refused += 1
            assert error.user == "app"
            assert SECRET not in str(error)
            assert SECRET not in repr(error)
            assert SECRET not in repr(error.__cause__)

    for _ in range(3):
        async with trio.open_nursery() as nursery:
            for _ in range(10):
                nursery.start_soon(one)
    assert (refused, transport.attempts, transport.tokens) == (30, 1, [])
    transport.password = SECRET  # recovers once the password is valid again
    await trio.sleep(REJECTION_CACHE_SECONDS)
    await one()
    assert (refused, transport.attempts) == (30, 2)


async def test_a_password_may_be_replaced_while_the_process_runs(
    variable: str, monkeypatch: pytest.MonkeyPatch, autojump_clock: object
) -> None:
    transport = AuthServer()
    calls = calls_over(transport, variable)
    await ask(calls)
    transport.password = "battery staple"
    transport.number += 1
    monkeypatch.setenv(variable, "battery staple")
    assert await ask(calls) == b"ok"


async def test_no_token_is_sent_when_authentication_is_disabled(variable: str, autojump_clock: object) -> None:
    transport = AuthServer()
    transport.enabled = False
    calls = calls_over(transport, variable)
    for _ in range(3):
        assert await ask(calls) == b"ok"
    assert (transport.attempts, transport.tokens) == (1, [None] * 3)
    transport.enabled = True  # an operator turned it on
    assert await ask(calls) == b"ok"
    assert transport.attempts == 2


async def test_login_timeout_is_not_a_rejection(variable: str, autojump_clock: trio.testing.MockClock) -> None:
    transport = AuthServer()
    transport.login_fails = NotSent("refused")
    calls = calls_over(transport, variable)
    for kind in ("read", "write"):
        with pytest.raises(_errors.StoreUnavailable):
            await ask(calls, kind)
    assert transport.attempts == 2 * _ROUNDS  # login retries do not multiply with call retries
    transport.login_fails = None
    assert await ask(calls) == b"ok"


async def test_a_store_that_hangs_up_on_a_bad_token_gets_a_new_one(variable: str, autojump_clock: object) -> None:
    class HangsUp(AuthServer):
        async def call(self, endpoint: Endpoint, path: str, *args: object, **options: object) -> bytes:
            try:
                return await super().call(endpoint, path, *args, **options)  # type: ignore[arg-type]
            except HttpStatusError:
                raise SentUnanswered("the connection was closed before the response") from None

    transport = HangsUp()
    calls = calls_over(transport, variable)
    await ask(calls)
    transport.number += 1
    with pytest.raises(_errors.StoreUnavailable):
        await ask(calls)
    assert await ask(calls) == b"ok"
    assert transport.attempts == 2


async def test_call_handles_a_closed_connection_combined_with_an_expired_token(
    variable: str, autojump_clock: object
) -> None:
    transport = AuthServer()
    calls = calls_over(transport, variable)
    await ask(calls)
    transport.number += 1
    transport.closed = 1  # as after a restart of the server
    assert await ask(calls) == b"ok"
    assert transport.attempts == 2


async def test_next_caller_retries_a_canceled_login(variable: str, autojump_clock: trio.testing.MockClock) -> None:
    transport = AuthServer()
    calls = calls_over(transport, variable)
    answers: list[bytes] = []

    async def impatient() -> None:
        with trio.move_on_after(0.05):
            answers.append(await ask(calls))

    async def patient() -> None:
        answers.append(await ask(calls))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(impatient)
        await trio.sleep(0.01)
        nursery.start_soon(patient)
    assert answers == [b"ok"]
    assert transport.number == 1


def test_secrets_are_in_no_repr(variable: str) -> None:
    calls = calls_over(AuthServer(), variable)
    calls.login._token = "token.17"  # type: ignore[union-attr]
    assert "token.17" not in repr(calls.login)
    assert SECRET not in repr(calls.login)


@pytest.mark.parametrize(
    "answer", [b"{}", b"nonsense", b'{"token":""}', b'{"token":"a\\r\\nb"}', b'{"token":"\\u00e4"}']
)
async def test_login_reply_without_a_valid_token_is_an_error(
    answer: bytes, variable: str, autojump_clock: object
) -> None:
    class Odd(AuthServer):
        async def call(self, *args: object, **options: object) -> bytes:
            await trio.lowlevel.checkpoint()
            return answer

    with pytest.raises(_errors.LoginRefused):
        await ask(calls_over(Odd(), variable))


# -- real servers


@pytest.fixture(params=["default", "alternate"])
def own_etcd(request: pytest.FixtureRequest) -> Iterator[EtcdServer]:
    """A server on which the test may enable authentication."""
    with EtcdServer(request.param) as server:
        yield server


@asynccontextmanager
async def logged_in(server: EtcdServer, password: str, tmp_path: Path, user: str = "app") -> AsyncGenerator[RpcClient]:
    file = tmp_path / f"password-{user}"
    file.write_text(password)
    credentials = Credentials(user, password_file=str(file))
    calls = RpcClient(Gateway(), [Endpoint("127.0.0.1", server.port)], store="etcd", credentials=credentials)
    try:
        yield calls
    finally:
        await calls.aclose()


async def put(calls: RpcClient, key: bytes) -> bytes:
    body = f'{{"key":"{b64(key)}","value":"dg=="}}'.encode()
    return await calls.invoke("/v3/kv/put", body, kind="write", operation=f"put {key.decode()!r}")


async def test_token_authentication_against_a_real_server(own_etcd: EtcdServer, tmp_path: Path) -> None:
    server = own_etcd
    await server.enable_auth("root's")
    root = await server.log_in("root", "root's")
    await server.add_user("app", SECRET, b64(b"p/"), b64(b"p0"), token=root)

    async def invalidate_token() -> None:
        """Make etcd forget the token, as it does on expiry, by setting the password again."""
        token = await calls.login.token()
        await server.call("/v3/auth/user/changepw", {"name": "app", "password": SECRET}, token=root)
        with pytest.raises(EtcdFailed, match="invalid auth token"):
            await server.call("/v3/kv/range", {"key": b64(b"p/a")}, token=str(token))

    async with logged_in(server, SECRET, tmp_path) as calls:
        assert calls.login is not None
        await put(calls, b"p/a")
        with pytest.raises(_errors.PermissionRefused) as caught:
            await put(calls, b"q/a")
        assert caught.value.user == "app"
        async with open_watch(calls, WatchRange(b"p/", b"p0", 2, "p/", 0), ClusterIdTracker()) as watch:
            await watch.receive()
            await invalidate_token()
            await put(calls, b"p/b")
            assert calls.login.logins == 2
            assert (await watch.receive()).changes[0].key == "b"  # the open watch is unaffected
        # Opening a watch needs a valid token, which the preceding read refreshes.
        await invalidate_token()
        async with open_watch(calls, WatchRange(b"p/", b"p0", 2, "p/", 0), ClusterIdTracker()) as watch:
            await watch.receive()
        assert calls.login.logins == 3
        with pytest.raises(_errors.PermissionRefused):
            async with open_watch(calls, WatchRange(b"q/", b"q0", 2, "q/", 0), ClusterIdTracker()) as watch:
                await watch.receive()
        with pytest.raises(_errors.PermissionRefused):  # may read the key, but not the whole watched range
            async with open_watch(calls, WatchRange(b"p/", b"q0", 2, "p/", 0), ClusterIdTracker()) as watch:
                await watch.receive()
        await server.restart()
        await put(calls, b"p/c")
        # Permissions change while calls are in flight, which makes the auth revision stale.
        root = await server.log_in("root", "root's")
        for number in range(5):
            await server.call("/v3/auth/role/add", {"name": f"r{number}"}, token=root)
            await put(calls, b"p/c")
    async with logged_in(server, "wrong", tmp_path) as calls:
        with pytest.raises(_errors.LoginRefused):
            await put(calls, b"p/a")
    async with logged_in(server, SECRET, tmp_path, user="nobody") as calls:
        with pytest.raises(_errors.LoginRefused):
            await put(calls, b"p/a")
