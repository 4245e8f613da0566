"""No spelling of a connection string, valid or not, puts its secret into an error, a log or a command's output."""

import logging
import socket
import traceback

import pytest

from actors.cli import main
from actors.entities._stores._open import open_entity_store
from leases import LeasesError, open_payloads, open_store
from lifecycle._util._redact import redact
from tests._ports import free_port

PASSWORDS = [f"hunter{each}swordfish" for each in ("", *"@/#?&;:= '\"%\\,[\n", "@a/", "?a=", "://", "%40", "&port")]
FORMS = [
    "postgresql://shop:{password}@{host}/shop",
    " \tPostgreSQL+psycopg://shop:{password}@{host}",
    "postgresql://shop:{password}/shop",
    "postgresql://{host}/shop?password={password}",
    "postgresql://{host}?SSLPASSWORD={password}",
    "postgresql://{host}/shop?%70assword={password}&sslmode=disable",
    "postgresql://{host}/shop&password={password}",
    "postgresql://{host}/shop%3Fpassword%3D{password}",
    "postgresql://{host}/shop?sslmode=disable;password={password}",
    "postgresql://{host}/shop?timeout=5?password={password}",
    "postgresql://{host}/shop?password:{password}",
    "postgresql:/shop:{password}@{host}/shop",
    "postgresql//shop:{password}@{host}/shop",
    "postgresq://{host}/shop?password={password}",
    "shop:{password}@{host}/shop",
    "{host}/shop?password={password}",
    "host=127.0.0.1 password='{password}' dbname=shop",
    "password = {password}",
    "jdbc:postgresql://{host}/shop?user=shop&password={password}",
    "jdbc:sqlserver://{host};user=shop;password={password}",
    "Server={host};User Id=shop;Pwd={password};",
    "redis://:{password}@{host}/0",
    "redis://{host}?token={password}",
    "redis://{host},password={password}",
    "etcd://shop:{password}@{host}",
    "etcd://{host}?tls=true;password={password}",
    "etcd://{host}/shop&password={password}",
    "sqlite://shop:{password}@{host}/shop",
    "sqlite:postgresql://shop:{password}@{host}/shop",
    "sqlite:shop.db?password={password}",
]


@pytest.fixture(autouse=True)
def no_part_of_a_password_is_resolved(monkeypatch):
    def checked(host, *arguments, getaddrinfo=socket.getaddrinfo, **options):
        assert_hidden(str(host), host)
        if host not in ("127.0.0.1", b"127.0.0.1"):
            raise socket.gaierror(socket.EAI_NONAME, "only loopback is allowed")
        return getaddrinfo(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", checked)


def strings(form, passwords=PASSWORDS):
    host = f"127.0.0.1:{free_port()}"
    if "@" not in form and "=" not in form:  # What follows these characters cannot be told from an address.
        passwords = [password for password in passwords if "@" not in password]
    return [form.format(password=password, host=host) for password in passwords]


def assert_hidden(text, string):
    assert "hunter" not in text, string
    assert "swordfish" not in text, string


@pytest.mark.parametrize(
    ("text", "shown", "brief"),
    [
        ("postgresql+psycopg://a:b@db:5432/shop", "postgresql+psycopg://...@db:5432/shop", "postgresql+psycopg://db:5432/shop"),
        ("postgres://db/a?port=1&password=b&port=2", "postgres://db/a?port=1&...", "postgres://db/a"),
        ("postgres://db/a?options=-csearch_path=b", "postgres://db/a?options=-csearch_path=b", "postgres://db/a"),
        ("etcd://[::1]:1,b:2/a/b?password-env=P", "etcd://[::1]:1,b:2/a/b?password-env=P", "etcd://[::1]:1,b:2/a/b"),
        ("sqlite:/a b/c@d.db?timeout=5", "sqlite:/a b/c@d.db?timeout=5", "sqlite:/a b/c@d.db"),
        (" db:5432/shop", "db:5432/shop", "db:5432/shop"),
        ("postgresql://shop:secret/shop", "postgresql://...", "postgresql://..."),
        ("host=db dbname=shop", "...", "..."),
    ],
)  # fmt: skip
def test_the_address_remains_if_it_can_be_parsed(text, shown, brief):
    assert (redact(text), redact(text, brief=True)) == (shown, brief)


def test_no_secret_remains():
    for form in FORMS:
        for string in strings(form):
            assert_hidden(redact(string) + redact(string, brief=True), string)


@pytest.mark.parametrize("opener", [open_store, open_payloads, lambda url: open_entity_store(url, None)])
async def test_errors_their_causes_and_logs_have_no_secret(opener, caplog, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    caplog.set_level(logging.DEBUG)
    for form in FORMS:
        for string in strings(form):
            with pytest.raises(LeasesError) as caught:
                async with opener(string):
                    pass
            error = caught.value
            while error is not None:
                assert_hidden(f"{error!r} {traceback.format_exception_only(error)} {caplog.text}", string)
                error = error.__cause__ or error.__context__


@pytest.mark.parametrize(
    ("command", "status", "message"),
    [
        ("{}", 2, "tenure: unknown command 'postgresql://{host}/shop?...'"),
        ("channels {}", 1, "tenure channels: postgresql://{host}/shop is unavailable"),
        ("channels embedded: a {}", 2, "tenure channels: unrecognized arguments: postgresql://{host}/shop?..."),
        ("channels embedded: --stoer={}", 2, "tenure channels: unrecognized arguments: "),
        ("migrate {}", 1, "tenure migrate: postgresql://{host}/shop is unavailable"),
        ("run {}", 2, "tenure run: postgresql://{host}/shop?...: no module named postgresql"),
        ("jobs {}", 2, "tenure jobs: postgresql://{host}/shop?...: no module named postgresql"),
        ("nodes {}", 1, "tenure nodes: postgresql://{host}/shop is unavailable"),
        ("tree {}", 2, "tenure tree: 'postgresql://{host}/shop?...' is not a valid dashboard URL"),
        ("report {}", 2, "tenure report: postgresql://{host}/shop?... cannot be read"),
        ("entities list {}", 1, "tenure entities list: postgresql://{host}/shop is unavailable"),
        ("entities import sqlite:a {}", 2, "tenure entities import: URL must come before FILE"),
    ],
)
def test_commands_do_not_repeat_a_secret(command, status, message, capsys, tmp_path, monkeypatch):
    def run(string):
        found = main([word.format(string) for word in command.split()])
        output = "".join(capsys.readouterr())
        assert_hidden(output, string)
        return found, output

    monkeypatch.chdir(tmp_path)
    # The expected error shows that the string reached the code in question, and was not lost to a mistyped command.
    host = f"127.0.0.1:{free_port()}"
    found, output = run(f"postgresql://{host}/shop?password=hunterswordfish")
    assert (found, output[: len(message.format(host=host))]) == (status, message.format(host=host))
    for form in FORMS:
        if "password:" in form:
            continue
        # argparse takes an unknown option with a space for a positional argument.
        for string in strings(form, ["hunter '\"swordfish", "hunter'\"swordfish"]):
            found, output = run(string)
            assert found in (1, 2), output
            assert output.startswith(message.partition(": ")[0] + ": "), output
