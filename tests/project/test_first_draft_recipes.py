"""The guides' actors survive the faults that first drafts run into, and the limits that the guides state are real."""

import logging
from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from actors import Actor, Call, Child, Exit, Inbox, method, one_for_one, open_system
from tests.project._recipes import definitions, program_with
from tests.project.tutorial_runner import marked_blocks


@pytest.fixture(autouse=True)
def _no_crash_logs(caplog):
    caplog.set_level(logging.CRITICAL, "tenure.actors")


@pytest.mark.actor_system(unread_failures=TypeError)
async def test_the_pool_survives_errors_that_its_members_do_not_declare(autojump_clock, capsys):
    bad_requests = {'(("one", 0.2),': '(*[("bad", "not a number")] * 20, ("one", 0.2),'}
    await definitions("class Fetcher(", replacing=bad_requests)["main"]()
    assert sorted(capsys.readouterr().out.splitlines()) == ["fetched one", "fetched three", "fetched two"]


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_the_pollers_outlast_an_outage_and_a_url_that_always_fails(autojump_clock):
    polled = set()

    class Failing(definitions("system.per_key(Poller)")["Poller"]):
        @method
        async def poll(self):
            if self.url == "/bad" or trio.current_time() < 600:
                raise ConnectionError
            polled.add(self.url)

    urls = {f"/{number}" for number in range(20)}
    async with open_system() as system:
        pollers = await system.per_key(Failing)
        for url in [*urls, "/bad"]:
            pollers.start_soon(url)
        await trio.sleep(700)
    assert polled == urls
    assert system.report.is_healthy()


@pytest.mark.actor_system(unread_failures=OSError)
async def test_resuming_does_not_start_a_failed_background_task_again(autojump_clock):
    class Poller(Actor[Call["Poller"]]):
        polls = 0

        async def started(self):
            self.context.start_soon(self.poll)

        async def poll(self):
            await trio.sleep(1)
            self.polls += 1
            raise OSError

        @method
        def count(self):
            return self.polls

    async with open_system() as system:
        supervision = await system.supervise(one_for_one(on={Exception: "resume"}))
        poller = await supervision.start(Child(Poller))
        await trio.sleep(60)
        polls = await poller.ask(Poller.count())
    assert (polls, poller.generation) == (1, 1)


async def test_the_stopping_hook_sees_the_result_of_a_call_that_ends_in_the_shutdown(autojump_clock):
    saved = []

    class Saving(definitions("class Dictionary(")["Dictionary"]):
        async def stopping(self, reason):
            saved.extend(self.found)

    async with open_system() as system:
        (await system.spawn(Saving)).tell(Saving.look("hippopotamus"))
    assert saved == ["hippopotamus"]
    assert system.report.is_healthy()


@pytest.mark.parametrize(("backlog", "is_healthy"), [(21, True), (27, False)])
async def test_an_actor_in_needs_waits_for_three_quarters_of_the_timeout(autojump_clock, backlog, is_healthy):
    saved = []

    async def store(inbox: Inbox[int]):
        saved.extend([number async for number in inbox])

    async def worker(inbox: Inbox[int], output):
        async for number in inbox:
            await trio.sleep(1)
            output.tell(number)

    async with open_system() as system:
        output = await system.spawn(store)
        ref = await system.spawn(worker, output, needs=[output])
        for number in range(backlog):
            ref.tell(number)
    assert (len(saved), system.report.is_healthy()) == (min(backlog, 22), is_healthy)


async def test_bad_messages_do_not_drop_the_connection(autojump_clock, capsys):
    recipe, connections = definitions("async def start_client("), []

    class WebSocket:
        def __init__(self):
            self.incoming = ["not JSON", "{}", "[]", "null", '{"word": "good"}']

        async def get_message(self):
            if not self.incoming:
                await trio.sleep_forever()
            return self.incoming.pop(0)

    @asynccontextmanager
    async def open_websocket_url(url, **_timeouts):
        connections.append(url)
        yield WebSocket()

    recipe["open_websocket_url"] = open_websocket_url
    async with open_system() as system:
        await recipe["start_client"](system, "ws://127.0.0.1/")
        await trio.sleep(10)
    assert (len(connections), capsys.readouterr().out) == (1, "received: good\n")


@pytest.mark.actor_system(unread_failures=ConnectionRefusedError)
async def test_an_outage_in_a_shutdown_is_retried_until_the_timeout_and_reported(autojump_clock):
    recipe, attempts = definitions("async def start_client("), []

    def open_websocket_url(url, **_timeouts):
        attempts.append(trio.current_time() - start)
        raise ConnectionRefusedError

    recipe["open_websocket_url"], start = open_websocket_url, trio.current_time()
    async with open_system(shutdown_within=10) as system:
        (await recipe["start_client"](system, "ws://127.0.0.1/")).tell(recipe["Client"].say("queued"))
        await trio.sleep(1)
    assert attempts[-1] > 8
    assert not system.report.is_healthy()
    assert system.dead_letters.count == 1


async def test_a_client_that_connects_on_demand_survives_an_outage_in_a_shutdown(autojump_clock, monkeypatch):
    down_until, connections, answers = trio.current_time() + 10, [], []

    async def open_tcp_stream(host, port):
        if trio.current_time() < down_until:
            raise ConnectionRefusedError
        connections.append(trio.StapledStream(*trio.testing.memory_stream_one_way_pair()))  # It echoes.
        return connections[-1]

    async def read_line(stream):
        await trio.sleep(5 if len(connections) == 1 else 0)
        return bytes(await stream.receive_some())

    async def caller(inbox: Inbox[bytes], prices):
        async for item in inbox:
            try:
                answers.append(await prices.ask(names["Prices"].lookup(item)))
            except (OSError, trio.TooSlowError) as error:
                answers.append(type(error))
                await trio.sleep(6)

    monkeypatch.setattr(trio, "open_tcp_stream", open_tcp_stream)
    names = {"Actor": Actor, "Call": Call, "Exit": Exit, "method": method, "trio": trio}
    names |= {"__name__": __name__, "PORT": 0, "read_line": read_line}
    [source] = marked_blocks("test_a_client_that_connects_on_demand_survives_an_outage_in_a_shutdown")
    exec(compile(source, "keep-a-connection.md", "exec", dont_inherit=True), names)
    async with open_system(shutdown_within=60) as system:
        prices = await system.spawn(names["Prices"])
        ref = await system.spawn(caller, prices)
        for item in (b"a", b"b", b"c", b"d", b"e"):
            ref.tell(item)
    assert answers == [ConnectionRefusedError, ConnectionRefusedError, trio.TooSlowError, b"d\n", b"e\n"]
    assert (len(connections), system.report.is_healthy()) == (2, True)
    with pytest.raises(trio.ClosedResourceError):
        await connections[-1].send_all(b"after the shutdown")


@pytest.mark.parametrize(("outage", "end"), [(19, "system.drain()"), (600, "await system.wait_idle()")])
async def test_the_batches_survive_bad_lines_and_an_outage_of_most_of_the_shutdown(autojump_clock, capsys, outage, end):
    backlog = {'["1", "2", "oops", "3", "4", "5"]': '["oops"] * 10 + [str(row) for row in range(150)]'}
    backlog["await system.wait_idle()"] = end
    recipe, written = definitions("class Parser(", replacing=backlog), []
    down_until = trio.current_time() + outage

    async def insert(rows):
        await trio.sleep(0.1)
        if trio.current_time() < down_until:
            raise ConnectionError
        written.extend(rows)

    recipe["insert"] = insert
    await recipe["main"]()
    assert (written, capsys.readouterr().out) == (list(range(150)), "healthy: True\n")


def crawler_of(pages, fetched):
    """Return the guide's crawler for a site with this many pages. Every seventh page without links fails."""
    exec(program_with("class Crawler("), recipe := {"__name__": __name__})

    async def fetch_links(page):
        await trio.sleep(0.01)
        fetched.append(page)
        links = [link for link in range(10 * page + 1, 10 * page + 11) if link < pages]
        if not links and page % 7 == 0:
            raise UnicodeError(page)
        return links

    recipe["fetch_links"] = fetch_links
    return recipe["Crawler"]


@pytest.mark.system
async def test_the_crawler_finishes_more_pages_than_mailboxes_can_hold(autojump_clock):
    fetched = []
    crawler = crawler_of(10_000, fetched)
    async with open_system() as system:
        (await system.spawn(crawler)).tell(crawler.add([0]))
        await system.wait_idle()
    assert sorted(fetched) == list(range(10_000))
    assert system.report.is_healthy()


async def test_a_shutdown_leaves_each_known_page_either_fetched_or_in_the_queue(autojump_clock):
    fetched, left = [], []

    class Saving(crawler_of(10_000, fetched)):
        async def stopping(self, reason):
            left.extend(self.waiting)

    async with open_system() as system:
        (await system.spawn(Saving)).tell(Saving.add([0]))
        await trio.sleep(0.105)
    assert left
    links = [10 * page + offset for page in fetched for offset in range(1, 11)]
    assert sorted(fetched + left) == sorted([0, *links])
