"""No name, key or error text of an application breaks a report."""

import json
import logging
from dataclasses import dataclass

import msgspec
import pytest
import trio
import trio.lowlevel
from prometheus_client import CollectorRegistry, Counter

from actors import ActorCrashed, ActorMetrics, Child, Request, handles, one_for_one, open_system
from actors.cli import main
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, SettingRefused, open_channels
from actors.node import Node, NodeActor, NodeSettings, NotSerializable
from actors.testing import eventually
from actors.tubes import GetAddresses, TubeClient, TubeRefused, TubeServer, TubeSettings
from leases import MemberInfo, open_leases
from lifecycle import DiagnosticsOptions, RuntimeConfig, ShutdownReport, metrics_page, open_runtime
from lifecycle._diagnostics._diagnostics import diagnose
from tests._prometheus import numbers_of

from ._systems import Doer, supervised
from ._trees import crash

SHORT = "start \ud83d \0 \x1b[2J \x9b \u202e\r end"
LONG = SHORT + "x" * 2**20
SHOWN = r"start \ud83d \x00 \x1b[2J \x9b \u202e"


class Unprintable(Exception):
    def __str__(self):
        raise RuntimeError

    __repr__ = __str__


def assert_clean(text, limit=20_000):
    is_printable, length = text.replace("\n", "").isprintable(), len(text)
    assert is_printable
    assert length < limit


@pytest.fixture
def log_file(tmp_path):
    """Log to a file with strict UTF-8, as `logging.basicConfig(filename=..., encoding="utf-8")` does."""
    handler, logger = logging.FileHandler(tmp_path / "log", encoding="utf-8"), logging.getLogger("tenure")
    logger.addHandler(handler)
    yield lambda: (tmp_path / "log").read_text(encoding="utf-8")
    logger.removeHandler(handler)
    handler.close()


async def tenure(capsys, *arguments):
    status = await trio.to_thread.run_sync(main, arguments)
    output = "".join(capsys.readouterr())
    assert_clean(output)
    return status, output


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("text", [LONG, SHORT + "line\n" * 2**18], ids=["one line", "many lines"])
async def test_crash_is_logged_and_dumped_whatever_its_text(actor_system, log_file, text):
    error = ValueError("the last error")
    error.__cause__ = ValueError(text)
    ref = await supervised(actor_system, Doer)
    await crash(ref, error)
    await crash(ref, ValueError(text))
    assert_clean(log_file(), 300_000)
    assert SHOWN in log_file()
    assert "ValueError: the last error" in log_file()
    assert_clean(str(actor_system.dump()))
    assert SHOWN in str(actor_system.dump())


@pytest.mark.parametrize("error", [ValueError(LONG), Unprintable()], ids=["text", "no text"])
async def test_shutdown_report_and_snapshot_accept_any_text(log_file, error, tmp_path, capsys):
    async def fail():
        await trio.lowlevel.checkpoint()
        raise error

    reports = []
    with pytest.raises(ExceptionGroup):
        async with open_runtime(RuntimeConfig(name=LONG, signals=False, report_sink=reports.append)) as context:
            context.component(LONG).group.spawn(fail, name=LONG)
            snapshot = diagnose(context, DiagnosticsOptions(names=True, scan_budget=9, max_details=9)).to_json()
            context.runtime.request_shutdown(LONG)
    (report,) = reports
    for text in snapshot, report.to_json():
        assert_clean(text, 2**19)
        assert msgspec.json.decode(text) == json.loads(text)  # a strict parser rejects lone surrogates
    for text in report.render(), ShutdownReport.from_json(report.to_json()).render(), log_file():
        assert_clean(text)
        assert SHOWN in text
    assert type(error).__name__ in report.annotations[0]


async def test_metric_labels_are_printable_bounded_and_distinct():
    registry = CollectorRegistry()
    Counter("tenure_own", "The application's own counter.", ["item"], registry=registry).labels(SHORT).inc()
    async with open_system(name=LONG + "a") as first, open_system(name=LONG + "b") as second:
        _, _, page = metrics_page(ActorMetrics(first), ActorMetrics(second), registry)()
    assert_clean(page.decode(), 2**20)
    assert b'collector="2"' not in page
    assert len({label for series in numbers_of(page, "tenure_") for label in series if label.startswith(SHOWN)}) == 3


async def test_channel_commands_show_any_error_header_and_instance(tmp_path, capsys, log_file):
    async def fail(message):
        raise ValueError(LONG)

    url, name = f"sqlite:{tmp_path}/store.db", SHORT.replace("\ud83d", "")
    async with open_system() as system, open_channels(url, system=system) as kv, kv.producer(name) as producer:
        with pytest.raises(SettingRefused, match="lone surrogate"):
            await kv.open_producer(SHORT)
        await system.supervise(one_for_one(), Child(ChannelWorker(kv, name, fail, max_deliveries=1)))
        await producer.put(b"\x1b[2J" * 100_000, headers={name: name * 1000})
        (letter,) = await eventually(lambda: kv.dead_letters(name), within=30)
        assert letter.fate.error.startswith(f"ValueError: {SHOWN}")
        assert_clean(letter.fate.error, 1001)
        assert (await tenure(capsys, "channels", url))[0] == 0
        assert SHOWN in (await tenure(capsys, "channels", url, str(producer.channel), "--dead-letters"))[1]
    assert_clean(log_file())
    assert SHOWN in log_file()


async def test_nodes_command_shows_any_metadata(tmp_path, capsys):
    url, text = f"sqlite:{tmp_path}/store.db", "\0\x1b[2J" * 500
    async with (
        open_leases(url) as leases,
        leases.join(MemberInfo("a", "here", metadata={"note": text}), cluster="tenure"),
    ):
        status, output = await tenure(capsys, "nodes", url)
    assert (status, r"note=\x00\x1b[2J" in output) == (0, True)


async def test_command_error_is_one_printable_line(capsys):
    status, output = await tenure(capsys, "report", SHORT.replace("\0", "").replace("\ud83d", "") + "x" * 100_000)
    assert (status, output.count("\n")) == (2, 1)


@dataclass
class Order(Request[None]):
    later: bool = False


class Till(Entity[Order, int]):
    @handles(Order)
    def order(self, msg: Order) -> None:
        if not msg.later:
            raise ValueError(LONG)
        self.remind(SHORT, Order(), after=0)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_entity_key_and_error_are_stored_and_shown(tmp_path, capsys, log_file):
    url = f"sqlite:{tmp_path}/store.db"

    async def shows_the_error():
        _, output = await tenure(capsys, "entities", "show", url, "Till", SHORT)
        return f"failed: ValueError: {SHOWN}" in output

    async with open_system() as system, open_entities(system, Till, store=url) as entities:
        with pytest.raises(ActorCrashed) as raised:
            await entities.ref(Till, SHORT).ask(Order())
        assert_clean(str(raised.value))
        await entities.ref(Till, SHORT).ask(Order(later=True))
        await eventually(shows_the_error, within=30, poll=0.05)
        assert_clean(str(system.dump()))
    assert SHOWN in (await tenure(capsys, "entities", "list", url))[1]
    assert_clean(log_file())


@pytest.mark.parametrize("name", ["jobs\r\ndelete 1", "jobs\ud83d"], ids=["command", "surrogate"])
async def test_tube_name_cannot_start_another_command(name):
    async with open_system() as system:
        server = await system.spawn(TubeServer, TubeSettings(directory=None), "127.0.0.1:0")
        (address,) = await server.ask(GetAddresses())
        async with await TubeClient.connect(address) as client:
            job = await client.put(b"job")
            for call in client.use, client.watch, client.stats_tube, lambda tube: client.stats_tubes([tube]):
                with pytest.raises(TubeRefused, match="BAD_FORMAT"):
                    await call(name)
            assert (await client.peek_ready()).id == job


async def test_lookup_of_a_name_with_a_surrogate_is_refused():
    token = b"at least sixteen bytes"
    async with open_system() as first, open_system() as second:
        bank = Node(NodeSettings("bank", listen=["tcp://127.0.0.1:0"], token=token))
        await first.spawn(NodeActor, bank)
        shop = Node(NodeSettings("shop", seeds=bank.addresses, token=token))
        await second.spawn(NodeActor, shop)
        with pytest.raises(NotSerializable, match="surrogate"):
            await shop.find("a\ud83d", Doer, at="bank")
