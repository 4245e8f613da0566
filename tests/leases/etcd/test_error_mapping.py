"""Mapping of etcd 3.4, 3.5 and 3.6 errors to exceptions."""

import json

import pytest

from leases import (
    Compacted,
    LeasesError,
    LoginRefused,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    RevisionNotReached,
    ServerError,
    StoreBusy,
    StoreFull,
    StoreUnavailable,
)
from leases.etcd._error_mapping import error_of, out_of_range

FUTURE = "etcdserver: mvcc: required revision is a future revision"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"


def read(body: bytes, *, status: int = 400, write: bool = False) -> LeasesError:
    return error_of(status, body, store="etcd", operation="get 'k'", user="app", write=write)


def shapes(code: int, message: str) -> list[bytes]:
    """Return an error in the 3.4/3.5, streaming and 3.6 body formats."""
    return [
        json.dumps(body).encode()
        for body in (
            {"error": message, "message": message, "code": code},
            {"error": {"grpc_code": code, "http_code": 400, "message": message, "http_status": "Bad Request"}},
            {"code": code, "message": message, "details": []},
            {"error": {"code": code, "message": message, "details": []}},
        )
    ]


# Code, message, and the expected errors for a read and a write.
MEANT: list[tuple[int, str, type[LeasesError], type[LeasesError]]] = [
    (2, "auth: revision in header is old", LoginRefused, LoginRefused),
    (14, "etcdserver: no leader", StoreUnavailable, OutcomeUnknown),
    (14, "etcdserver: request timed out", StoreUnavailable, OutcomeUnknown),
    (14, "etcdserver: rpc not supported for learner", StoreUnavailable, StoreUnavailable),
    (9, "etcdserver: rpc not supported for learner", StoreUnavailable, StoreUnavailable),
    (4, "context deadline exceeded", StoreUnavailable, OutcomeUnknown),
    (1, "grpc: the client connection is closing", StoreUnavailable, OutcomeUnknown),
    (2, "context canceled", ServerError, OutcomeUnknown),
    (13, "internal", ServerError, OutcomeUnknown),
    (16, "etcdserver: invalid auth token", LoginRefused, LoginRefused),
    (3, "etcdserver: user name is empty", LoginRefused, LoginRefused),
    (3, "etcdserver: revision of auth store is old", LoginRefused, LoginRefused),
    (3, "etcdserver: request is too large", ServerError, ServerError),
    (7, "etcdserver: permission denied", PermissionRefused, PermissionRefused),
    (8, "etcdserver: mvcc: database space exceeded", StoreFull, StoreFull),
    (8, "etcdserver: too many requests", StoreBusy, StoreBusy),
    (8, "grpc: received message larger than max", ServerError, ServerError),
    (5, "etcdserver: requested lease not found", ServerError, ServerError),
    (9, "etcdserver: lease already exists", ServerError, ServerError),
    (11, COMPACTED, ServerError, ServerError),
]


@pytest.mark.parametrize(("code", "message", "of_a_read", "of_a_write"), MEANT)
def test_all_error_body_formats_map_alike(
    code: int, message: str, of_a_read: type[LeasesError], of_a_write: type[LeasesError]
) -> None:
    for body in shapes(code, message):
        for write, expected in ((False, of_a_read), (True, of_a_write)):
            error = read(body, write=write)
            assert type(error) is expected
            if isinstance(error, ServerError):
                assert (error.code, error.message) == (code, message)
            assert "get 'k'" in str(error) or isinstance(error, LoginRefused)


def test_compacted_and_not_reached_share_a_code() -> None:
    for message, not_reached in ((FUTURE, True), (COMPACTED, False)):
        error = read(shapes(11, message)[0])
        assert isinstance(error, ServerError)
        meant = out_of_range(error, 7)
        assert isinstance(meant, RevisionNotReached if not_reached else Compacted)
        assert (meant.store, meant.revision) == (error.store, 7)
    other = read(shapes(9, "etcdserver: lease already exists")[0])
    assert isinstance(other, ServerError)
    assert out_of_range(other, 7) is other


@pytest.mark.parametrize(
    "body", [b"", b"404 page not found\n", b"<html>", b"[1]", b'{"error":7}', b'{"code":"x"}', b"\xff"]
)
def test_non_etcd_error_responses(body: bytes) -> None:
    assert isinstance(read(body, status=404), NotAStore)
    assert "gateway" in str(read(body, status=404))
    assert isinstance(read(body, status=301), NotAStore)
    for status in (429, 502, 503):  # a proxy whose server is down, or busy
        assert isinstance(read(body, status=status), StoreUnavailable)
        assert isinstance(read(body, status=status, write=True), OutcomeUnknown)
