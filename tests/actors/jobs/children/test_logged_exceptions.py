"""An exception that a child process logs keeps its class and data, and the job's own object stays unchanged."""

import errno
import io
import json
import pickle
import threading
from copy import deepcopy
from dataclasses import dataclass

import attrs
import psycopg
import psycopg2
import pydantic
import pytest
import sqlalchemy
import urllib3

from lifecycle._process._log_values import portable_fields


def logged(error):
    """Return what the worker's handlers get. `test_process_logs.py` checks the same path with a real child."""
    before = dict(vars(error))
    fields = portable_fields({"msg": "failed", "args": (), "exc_info": error}, "failed")
    copy = pickle.loads(pickle.dumps(fields))["exc_info"]
    assert vars(error) == before
    assert isinstance(copy, type(error))
    assert str(copy) == str(error)
    return copy


def raised(function, *arguments, **options):
    with pytest.raises(Exception) as caught:
        function(*arguments, **options)
    return caught.value


class Row(pydantic.BaseModel):
    quantity: int


def test_pydantic():
    copy = logged(raised(Row, quantity="many"))
    assert [each["loc"] for each in copy.errors()] == [("quantity",)]


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_postgresql_drivers(postgres, driver):
    connection = driver.connect(postgres.url())
    error = raised(connection.cursor().execute, "SELECT 1 / 0")
    copy = logged(error)
    connection.close()
    assert type(copy) is type(error)
    assert (copy.diag.sqlstate if driver is psycopg else copy.pgcode) == "22012"


def test_the_driver_error_inside_one_of_sqlalchemy(postgres):
    engine = sqlalchemy.create_engine(postgres.url().replace("postgresql:", "postgresql+psycopg:"))
    with engine.connect() as connection:
        copy = logged(raised(connection.exec_driver_sql, "SELECT 1 / 0"))
    engine.dispose()
    assert copy.statement == "SELECT 1 / 0"
    assert copy.orig.diag.message_primary == "division by zero"


@dataclass(slots=True)
class Declined(Exception):
    code: int


@attrs.define
class Refused(Exception):
    code: int


class HttpError(OSError):
    def __init__(self, status, reason):
        self.args = status, reason


class Unreachable(OSError):
    def __init__(self, host):
        super().__init__(f"{host} is down")
        self.errno = errno.EHOSTUNREACH


def annotated(error):
    error.add_note("while loading")
    return error


@pytest.mark.parametrize(
    ("error", "names"),
    [
        (Declined(code=7), "code"),
        (Refused(code=7), "code"),
        (HttpError(404, "Not Found"), "args errno"),
        (Unreachable("db"), "args errno"),
        (FileNotFoundError(errno.ENOENT, "No such file", "a", None, "b"), "args errno filename filename2"),
        (ImportError("missing", name="shop", path="shop.py"), "name path"),
        (annotated(raised(json.loads, "{")), "pos doc __notes__"),
        (raised(b"\xff".decode), "object start reason"),
        (urllib3.exceptions.MaxRetryError(None, "/orders", ValueError("refused")), "url"),
    ],
    ids=lambda each: type(each).__name__,
)
def test_fields_outside_the_arguments(error, names):
    copy = logged(error)
    assert type(copy) is type(error)
    for name in names.split():
        assert getattr(copy, name) == getattr(error, name)


def test_a_group_keeps_its_members():
    copy = logged(ExceptionGroup("several", [Declined(code=7), raised(Row, quantity="many")]))
    assert copy.exceptions[0].code == 7
    assert copy.exceptions[1].error_count() == 1


class StreamError(Exception):
    def __init__(self, stream, status):
        self.stream, self.status = stream, status

    def __reduce__(self):
        return StreamError, (self.stream.read(), self.status)

    def __str__(self):
        return f"status {self.status}"


def test_the_hook_of_an_applications_exception_does_not_run():
    error = StreamError(io.BufferedReader(io.BytesIO(b"body")), 502)
    assert logged(error).status == 502
    assert error.stream.read() == b"body"


class LockError(Exception):
    def __init__(self, lock, code):
        self.lock, self.code = lock, code

    def __str__(self):
        return f"locked: {self.lock.locked()}"


def test_an_exception_whose_text_needs_a_value_that_cannot_be_copied():
    copy = logged(LockError(threading.Lock(), 3))
    assert copy.code == 3
    assert type(copy).__qualname__ == "LockError"
    assert pickle.loads(pickle.dumps(copy)) == "locked: False"  # as in a `SocketHandler`
    assert deepcopy(copy).code == 3


class RegisteredError(LockError):
    def __init_subclass__(cls):
        SUBCLASSES.append(cls)


SUBCLASSES = []


def test_a_class_that_registers_its_subclasses_arrives_as_text():
    fields = portable_fields({"msg": "failed", "args": (), "error": RegisteredError(threading.Lock(), 3)}, "failed")
    assert pickle.loads(pickle.dumps(fields))["error"] == "locked: False"
    assert SUBCLASSES == []
