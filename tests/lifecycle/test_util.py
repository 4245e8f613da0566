"""Shared backoff, validation and address helpers."""

from math import inf, nan

import pytest

from lifecycle._util._address import split_host_port
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._parse import backend_of
from lifecycle._util._validation import describe_number, is_integer, is_number


def test_backoff_grows_to_the_maximum_without_overflow():
    assert [backoff_delay(attempt, 0.5, 3) for attempt in (1, 2, 3, 4, 2000, 10**400)] == [0.5, 1, 2, 3, 3, 3]
    assert backoff_delay(3, 1, factor=3) == 9
    assert backoff_delay(10**400, 0, 5) == 0
    assert backoff_delay(10**400, 2, 5, factor=1) == 2


def test_number_checks_are_inclusive_and_reject_other_types():
    values = [True, "1", None, nan, -inf, 0, 1, 1.5, 2, 3, 10**400, inf]
    assert [value for value in values if is_integer(value, 1, 2)] == [1, 2]
    assert [value for value in values if is_number(value)] == [0, 1, 1.5, 2, 3]
    assert [value for value in values if is_number(value, 2, allow_inf=True)] == [2, 3, inf]
    assert [describe_number(value) for value in (-1, nan, "secret", True)] == ["-1", "nan", "str", "bool"]


@pytest.mark.parametrize(
    ("text", "default", "expected"),
    [
        ("db:80", 1, ("db", 80)),
        ("[::1]:0", None, ("::1", 0)),
        ("::1:80", None, ("::1", 80)),
        (":65535", None, ("", 65535)),
        ("db:000080\n", None, ("db", 80)),
        ("db", 1, ("db", 1)),
        ("[::1]", 1, ("::1", 1)),
        ("db", None, None),
        ("[::1]", None, None),
        ("db:", 1, None),
        ("db:-1", 1, None),
        ("db:65536", 1, None),
        ("a:1,b:2", None, None),
        ("a:1 b:2", None, None),
    ],
)
def test_split_host_port(text, default, expected):
    assert split_host_port(text, default) == expected


def test_a_store_url_selects_its_backend_by_its_scheme() -> None:
    expected = {
        "embedded:": "memory",
        " EMBEDDED://\n": "memory",
        "SQLite:jobs.db": "sqlite",
        "postgres://127.0.0.1/shop": "postgres",
        "postgresql+psycopg://127.0.0.1/shop": "postgres",
        "etcd://127.0.0.1:2379": "etcd",
        "embedded:name": None,
        "redis://127.0.0.1": None,
        "jobs.db": None,
        "": None,
    }
    assert {url: backend_of(url) for url in expected} == expected
