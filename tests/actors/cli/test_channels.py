"""`tenure channels` against etcd: output, exit status and password redaction."""

import json
from array import array
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from math import inf

import pytest
import trio

from actors.cli import main
from actors.cli._format import duration, printable, size
from actors.mq import MPSC, ChannelClient, open_channels
from actors.mq._channel._keys import ChannelKeys
from leases import NO_LEASE, open_store
from tests.examples.programs import python
from tests.leases._etcd import EtcdServer


@pytest.fixture(scope="module")
def etcd() -> Iterator[EtcdServer]:
    with EtcdServer("default", name="channels") as server:
        yield server


@pytest.fixture
async def kv(etcd: EtcdServer, request: pytest.FixtureRequest) -> AsyncIterator[ChannelClient]:
    """Open a client under a key prefix unique to the test."""
    async with open_channels(etcd.url(request.node.name), instance="ship-1") as client:
        yield client


class CommandResult:
    """A command's exit status and output."""

    def __init__(self, status: int, output: str, errors: str) -> None:
        self.status = status
        self.output = output
        self.errors = errors
        self.lines = output.splitlines()

    def row(self, begin: str) -> list[str]:
        """Return the cells of the line that starts with `begin`."""
        (line,) = [line for line in self.lines if line.strip().startswith(begin)]
        return line.split()


async def tenure_channels(capsys: pytest.CaptureFixture[str], *arguments: str) -> CommandResult:
    capsys.readouterr()
    status = await trio.to_thread.run_sync(main, ["channels", *arguments])
    return CommandResult(status, *capsys.readouterr())


async def test_list_and_detail_output(
    kv: ChannelClient, etcd: EtcdServer, request: pytest.FixtureRequest, capsys: pytest.CaptureFixture[str]
) -> None:
    url = etcd.url(request.node.name)
    assert (await tenure_channels(capsys, url)).output == "No channels found.\n"
    async with (
        kv.producer("orders") as orders,
        kv.producer("7", kind=MPSC, capacity=3) as seven,
        kv.consumer("orders") as reader,
    ):
        await orders.put_many([b"x" * 1000] * 1234)
        await seven.put(b"y" * 100_000)
        for _ in range(34):
            await (await reader.get()).ack()
        await reader.flush()

        every = await tenure_channels(capsys, url)
        assert (every.status, every.errors) == (0, "")
        assert every.row("1  ")[:6] == ["1", "orders", "mpmc", "1,200", "1.2", "MB"]
        assert every.row("1  ")[-2:] == ["1", "1"]
        assert every.row("2  ")[:4] == ["2", "7", "mpsc", "1"]
        assert len({len(line) for line in every.lines}) == 1

        stored = await tenure_channels(capsys, url, "--payload", url)
        assert stored.row("2  ")[-2:] == ["100", "kB"]

        one = await tenure_channels(capsys, url, "1")  # matches no channel name, so it is treated as an ID
        assert (one.status, one.errors) == (0, "")
        assert one.lines[0].startswith("orders, channel 1, created ")
        assert one.row("1  ")[:4] == ["1", "open", reader.member, "1,200"]
        assert one.row(f"{orders.member}  producer")[2:] == ["ship-1", "1"]
        assert one.row(f"{orders.member}  1")[2:] == ["1,234", "34", "1,200"]

        told = json.loads((await tenure_channels(capsys, url, "--json", "7")).output)
        assert [(channel["id"], channel["name"], channel["messages"]) for channel in told] == [(2, "7", 1)]
        assert told[0]["settings"]["capacity"] == 3

        other = await tenure_channels(capsys, url, "--cluster", "other")
        assert (other.status, other.output) == (0, "No channels found.\n")
        assert "add --cluster" in other.errors


async def test_unreadable_record_is_listed_and_exits_1(
    kv: ChannelClient, etcd: EtcdServer, request: pytest.FixtureRequest, capsys: pytest.CaptureFixture[str]
) -> None:
    async with kv.producer("orders") as orders, kv.producer("others"):
        key = ChannelKeys.of("default", orders.channel).consumer("nobody")
        await kv.stores.control.put(key, b"?", lease=NO_LEASE)
        shown = await tenure_channels(capsys, etcd.url(request.node.name))
    assert shown.status == 1
    assert shown.row("2  ")[1] == "others"
    assert shown.lines[-1].startswith(f"unreadable record: {key}: ")


def test_listing_does_not_write_to_etcd(etcd: EtcdServer) -> None:
    url = etcd.url("program")

    async def put() -> None:
        async with open_channels(url) as kv, kv.producer("orders") as orders:
            await orders.put(b"x")

    async def revision() -> int:
        async with open_store(url) as store:
            return (await store.status()).revision

    trio.run(put)  # the channel survives for its TTL
    before = trio.run(revision)
    status, output, errors = python("-m", "actors.cli", "channels", url)
    assert (status, errors) == (0, "")
    assert "orders" in output
    assert trio.run(revision) == before


async def test_command_administers_a_channel(kv, etcd, request, capsys):
    url = etcd.url(request.node.name)
    async with kv.producer("jobs", max_deliveries=1) as jobs, kv.consumer("jobs") as consumer:
        await jobs.put_many([b"x" * 5000, b"y", b"z"])
        await (await consumer.get()).nack()
    for invalid in (["--delete"], ["jobs", "--delete", "--purge"], ["jobs", "--retention", "0"], ["typo", "--purge"]):
        assert (await tenure_channels(capsys, url, *invalid)).status == 2
    assert (await tenure_channels(capsys, url, "jobs", "--retention", "inf")).status == 0
    assert '"retention": "inf"' in (await tenure_channels(capsys, url, "--json")).output
    for flag, count in (("--redrive", 1), ("--purge-dead-letters", 0), ("--purge", 3)):
        assert (await tenure_channels(capsys, url, "jobs", flag)).output.endswith(f": {count}.\n")
    assert (await tenure_channels(capsys, url, "jobs", "--delete")).status == 0
    assert await kv.channels() == ()


@dataclass
class Upload:
    address: str
    data: bytes
    at: datetime


async def test_command_lists_redrives_and_deletes_dead_letters(kv, etcd, request, capsys):
    command = partial(tenure_channels, capsys, etcd.url(request.node.name), "jobs")
    upload, nested = Upload("ada@example.org", b"\xff", datetime(2030, 1, 2, tzinfo=UTC)), {"x": [inf, array("i", [7])]}
    async with kv.producer("jobs", max_deliveries=1) as jobs, kv.consumer("jobs") as consumer:
        assert (await command("--dead-letters")).output == "No dead letters found.\n"
        assert json.loads((await command("--dead-letters", "--json")).output) == []
        ids = []
        for payload in (upload, "\x1b[2J" + "y" * 9000, nested):
            await jobs.put(payload, headers={"user": "ada\n"})
            ids.append((message := await consumer.get()).id)
            await message.nack(error=ValueError("no such\x1b customer"))
            await consumer.flush()
    assert "--dead-letters" in (await command()).output

    revision = (await kv.stores.control.range("", limit=1)).revision
    shown = await command("--dead-letters")
    assert [line for line in shown.lines if line and not line.startswith(" ")] == ids
    for text in ("Upload {'address': 'ada@example.org'", r"ValueError: no such\x1b customer", "see --json", "[7]"):
        assert text in shown.output
    assert all(line.isprintable() and len(line) < 400 for line in shown.lines)
    assert "raise --limit" in (await command("--dead-letters", "--limit", "2")).lines[-1]
    first, second, third = json.loads((await command("--dead-letters", "--json")).output)
    assert (first["type"], first["content"]["address"], first["body"]) == ("Upload", upload.address, {"base64": "/w=="})
    assert (second["id"], len(second["content"]), second["headers"]) == (ids[1], 9004, {"user": "ada\n"})
    assert (third["content"], third["crashed"]) == ({"x": ["inf", [7]]}, False)
    assert (await kv.stores.control.range("", limit=1)).revision == revision

    for invalid in (["--purge", "--id", ids[0]], ["--redrive", "--id", ""], ["--dead-letters", "--purge"]):
        assert (await command(*invalid)).status == 2
    assert (await command("--redrive", "--id", ids[0])).status == 0
    assert (await command("--purge-dead-letters", "--id", ids[2])).status == 0
    assert [letter.id for letter in await kv.dead_letters("jobs")] == [ids[1]]
    assert (await kv.channel("jobs")).messages == 1


async def test_command_changes_settings(kv, etcd, request, capsys):
    command = partial(tenure_channels, capsys, etcd.url(request.node.name), "jobs")
    async with kv.producer("jobs", capacity_bytes=100, retention=inf):
        for invalid in ("kind=mpsc", "capacity", "capacity=0", "dead_letter_policy=keep"):
            assert (await command("--set", invalid)).status == 2
        changes = ("capacity_bytes=none", "ttl=2m", "retention=1h", "max-deliveries=3")
        assert (await command(*(f"--set={change}" for change in changes))).status == 0
    settings = (await kv.channel("jobs")).settings
    assert (settings.capacity_bytes, settings.ttl, settings.retention, settings.max_deliveries) == (None, 120, 3600, 3)


SECRET = "hunter2"


@pytest.mark.parametrize(
    ("arguments", "status", "words"),
    [
        (["etcd://127.0.0.1:1/"], 1, "Connection refused"),
        (["redis://127.0.0.1:1/"], 2, "'etcd://HOST:PORT'"),
        (["embedded:"], 2, "await client.channels()"),
        ([f"etcd://me:{SECRET}@127.0.0.1/"], 2, "password-file="),
        ([f"etcdd://me:{SECRET}@127.0.0.1/"], 2, "'etcd://HOST:PORT'"),
    ],
)
def test_store_error_is_one_line(
    capsys: pytest.CaptureFixture[str], arguments: list[str], status: int, words: str
) -> None:
    assert main(["channels", *arguments]) == status
    shown = capsys.readouterr()
    assert shown.out == ""
    assert shown.err.startswith("tenure channels: ")
    assert shown.err.count("\n") == 1
    assert words in shown.err
    assert SECRET not in shown.err


def test_unknown_channel_or_invalid_payload_url_exits_2(etcd: EtcdServer, capsys: pytest.CaptureFixture[str]) -> None:
    url = etcd.url("nothing")
    for arguments, words in (
        ([url, "orders"], "Channel 'orders' does not exist"),
        ([url, "12"], "Channel 12 does not exist"),
        ([url, "--payload", f"redis://me:{SECRET}@h/0"], "password-file="),
    ):
        assert main(["channels", *arguments]) == 2
        errors = capsys.readouterr().err
        assert words in errors
        assert errors.count("\n") == 1
        assert SECRET not in errors


@pytest.mark.parametrize(
    "arguments",
    [
        [],
        ["etcd://h", "orders", f"etcd://me:{SECRET}@h/"],
        ["etcd://h", f"--paylod=redis://:{SECRET}@h", "orders", "x"],
        ["etcd://h", f"--json=redis:me:{SECRET}@h"],
    ],
)
def test_usage_errors_redact_passwords(capsys: pytest.CaptureFixture[str], arguments: list[str]) -> None:
    assert main(["channels", *arguments]) == 2
    errors = capsys.readouterr().err
    assert errors.startswith("tenure channels: ")
    assert errors.count("\n") == 1
    assert SECRET not in errors


def test_help_does_not_import_trio() -> None:
    program = (
        "import sys\n"
        "from actors.cli import main\n"
        "main(['channels', '--help'])\n"
        "print(sorted({'trio', 'actors.mq'} & set(sys.modules)))\n"
    )
    status, output, _ = python("-c", program)
    assert status == 0
    assert "Exit status:" in output
    assert output.splitlines()[-1] == "[]"


def test_size_duration_and_escape_formatting() -> None:
    assert [size(n) for n in (0, 999, 1000, 99_949, 99_950, 999_499, 999_500, 10**12, 10**16)] == [
        "0 B", "999 B", "1.0 kB", "99.9 kB", "100 kB", "999 kB", "1.0 MB", "1.0 TB", "10000 TB",
    ]  # fmt: skip
    assert [duration(n) for n in (None, 0.4, 119, 120, 7199, 7200, 200_000)] == [
        "-", "0 s", "119 s", "2 min", "120 min", "2 h", "2 d",
    ]  # fmt: skip
    assert printable("a\x1b[2Jb\nc ä") == r"a\x1b[2Jb\nc ä"
