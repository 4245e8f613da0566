"""Component discovery for `/metrics`."""

import trio

from actors import open_system
from actors.entities import open_entities
from actors.metadata_io import MetadataIo
from actors.mq import open_channels
from actors.node import Node, NodeActor, NodeSettings
from actors.page._metrics import start_metrics
from actors.scheduled import ScheduledTask
from actors.tubes import GetAddresses, TubeServer, TubeSettings
from leases import LeaseManager, MemoryStore
from lifecycle import FixedRate, MetadataWriter, Schedule, ServiceLifecycle

from ..entities._journal import Journal, Write


def scrape(page):
    lines = [line.rpartition(" ") for line in page()[2].decode().splitlines() if not line.startswith("#")]
    series = {name: float(value) for name, _, value in lines}
    assert len(series) == len(lines), "duplicate series"
    return series


async def test_writer_node_and_tube_server_are_discovered(tmp_path):
    async with open_system() as system:
        page = start_metrics(system, ServiceLifecycle())
        writer = MetadataWriter.of(system.service, "state")
        await system.spawn(MetadataIo, writer)
        await writer.submit_next("state", tmp_path / "state", b"1").durable()
        await system.spawn(NodeActor, Node(NodeSettings("a")))

        class Server(TubeServer):
            def __init__(self):
                super().__init__(TubeSettings(directory=None), "127.0.0.1:0")

        (address,) = await (await system.spawn(Server)).ask(GetAddresses())
        expected = {
            f'tenure_tubes_up{{server="{address}"}}': 1,
            'tenure_nodes_running{node="a"}': 1,
            'tenure_metadata_writes_total{result="written"}': 1,
        }
        with trio.fail_after(30):
            while not expected.items() <= scrape(page).items():  # noqa: ASYNC110
                await trio.sleep(0.05)
    assert system.report.is_healthy()
    assert not any(name.startswith("tenure_tubes_up") for name in scrape(page))


async def test_schedules_are_discovered_inside_and_outside_actors(actor_system):
    page = start_metrics(actor_system, ServiceLifecycle())
    actor_system.service.schedules("upkeep").add(Schedule("sweep", trio.lowlevel.checkpoint, FixedRate(1)))
    await actor_system.spawn(ScheduledTask, Schedule("scan", trio.lowlevel.checkpoint, FixedRate(1)))
    await trio.sleep(6)
    assert scrape(page)['tenure_schedules{state="running"}'] == 2
    assert scrape(page)['tenure_schedule_runs_total{result="completed"}'] >= 8


async def test_counters_are_exact_across_restarts_and_equal_names(actor_system):
    page, store = start_metrics(actor_system, ServiceLifecycle()), MemoryStore()
    first, second = LeaseManager(name="m"), LeaseManager(name="m")
    for _ in range(2):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(first.run)
            nursery.start_soon(second.run)
            await trio.sleep(1)
            async with await first.grant(store, 10), await second.grant(store, 10):
                assert scrape(page)['tenure_leases_handles{manager="m"}'] == 2
                assert scrape(page)['tenure_leases_running{manager="m"}'] == 1
                await trio.sleep(30)
            nursery.cancel_scope.cancel()
        renewals = first.snapshot().renewals + second.snapshot().renewals
        assert scrape(page)['tenure_leases_renewals_total{manager="m"}'] == renewals > 0


async def test_channel_clients_that_close_between_scrapes_are_counted(actor_system):
    page = start_metrics(actor_system, ServiceLifecycle())
    for _ in range(2):
        async with open_channels("embedded:", system=actor_system) as client, client.producer("jobs") as producer:
            await producer.put(b"job")
    assert scrape(page)['tenure_channels_messages_total{channel="jobs",event="put"}'] == 2


async def test_entities_are_discovered_and_keep_their_counters(actor_system):
    page, labels = start_metrics(actor_system, ServiceLifecycle()), '{entity="Journal",store="embedded:"}'
    for _ in range(2):
        async with open_entities(actor_system, Journal, store="embedded:") as entities:
            await entities.ref(Journal, "alice").ask(Write("a"))
            assert scrape(page)[f"tenure_entities_active{labels}"] == 1
            await trio.sleep(6)
            assert b"alice" not in page()[2]
    assert f"tenure_entities_active{labels}" not in scrape(page)
    assert scrape(page)[f"tenure_entities_activations_total{labels}"] == 2
