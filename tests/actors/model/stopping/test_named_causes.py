"""The report and the log of a shutdown name what has gone wrong, and what to do about it."""

import pytest
import trio

from actors import Actor, Child, handles, one_for_one, open_system
from actors.scheduled import ScheduledTask
from lifecycle import FixedRate, Schedule, open_runtime


class Downloads(Actor[str | bytes]):
    def __init__(self, start, deliver):
        self.start, self.deliver = start, deliver

    @handles(str)
    def request(self, url):
        getattr(self.context, self.start)(self.download, url)

    async def download(self, url):
        await trio.sleep(1)
        await self.deliver(self.context.ref, url.encode())

    @handles(bytes)
    async def save(self, page):
        await trio.sleep(2)


async def tell(ref, page):
    ref.tell(page)


async def send(ref, page):
    await ref.send(page)


@pytest.mark.parametrize("deliver", [tell, send])
@pytest.mark.parametrize(("start", "backlog"), [("start_service", []), ("start_soon", [b"backlog"])])
async def test_result_of_a_task_reaches_its_own_actor(autojump_clock, caplog, deliver, start, backlog):
    async with open_system() as system:
        downloads = await system.spawn(Downloads, start, deliver)
        for msg in "page", *backlog:
            downloads.tell(msg)
    assert trio.current_time() == (4 if backlog else 3)  # the end of the handler that saves the page
    assert (system.report.is_healthy(), caplog.text) == (True, "")


async def test_result_of_a_service_task_reaches_an_actor_in_needs(autojump_clock, caplog):
    async def store(inbox):
        saved.extend([page async for page in inbox])

    saved = []
    async with open_system() as system:
        output = await system.spawn(store)
        downloads = await system.spawn(Downloads, "start_service", lambda _, page: output.send(page), needs=[output])
        downloads.tell("page")
    assert (saved, caplog.messages) == ([b"page"], [])


def failing_schedules():
    async def fail():
        raise KeyError

    return (
        Schedule("export", fail, FixedRate(1)),
        Schedule("cleanup", trio.sleep_forever, FixedRate(1), max_run_time=0.1),
        Schedule("refresh", trio.lowlevel.checkpoint, FixedRate(1)),
    )


def assert_names_failed_schedules(report):
    summary = str(report).splitlines()[0]
    assert "a run of schedule 'export' failed" in summary
    assert "a run of schedule 'cleanup' exceeded its max_run_time" in summary
    assert "refresh" not in summary
    assert [node.name for node in report.walk()].count("scheduled-run:export") == 1
    assert (report.is_healthy(), report.totals().failed) == (False, 12)


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_report_names_each_scheduled_task_whose_runs_have_failed(autojump_clock):
    async with open_system() as system:
        await system.supervise(one_for_one(), *(Child(ScheduledTask, each) for each in failing_schedules()))
        await trio.sleep(5.5)
    assert_names_failed_schedules(system.report)


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_report_names_each_failed_schedule_of_a_registry(autojump_clock):
    async with open_runtime() as context:
        registry = context.schedules("maintenance")
        for schedule in failing_schedules():
            registry.add(schedule)
        await trio.sleep(5.5)
    assert_names_failed_schedules(context.runtime.report)
