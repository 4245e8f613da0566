"""The local variables of a failed job are freed without the cycle collector."""

import asyncio
import gc
import logging
import traceback
import weakref
from contextlib import nullcontext, suppress
from itertools import count

import attrs
import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    Backoff,
    Child,
    DoNotRetry,
    Request,
    aio,
    handles,
    one_for_one,
    open_system,
)
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, open_channels
from actors.scheduled import ScheduledTask
from actors.tubes import TubeClient, TubeServer, TubeSettings, TubeWorker
from lifecycle import FixedDelay, RuntimeConfig, Schedule, open_runtime

JOBS = 5


class Download:
    alive = weakref.WeakSet()  # noqa: RUF012
    made = 0

    def __init__(self):
        Download.alive.add(self)
        Download.made += 1


def upload(*_, error=ConnectionError):
    download = Download()

    def send():  # a frame also refers to the variables of its closure
        raise error(f"cannot upload {type(download).__name__}")

    send()


async def upload_async(*_):
    upload()


async def refuse(*_):
    upload(error=DoNotRetry)


async def upload_twice(*_):
    try:
        upload()
    except ConnectionError as error:
        raise RuntimeError("the upload failed") from error


async def upload_in_nursery(*_):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(upload_async)


async def upload_in_thread(*_):
    await trio.to_thread.run_sync(upload)


async def upload_on_asyncio(*_):
    await aio.call_asyncio(upload_async())


async def hang(*_):
    _download = Download()
    await trio.sleep_forever()


async def hang_in_cleanup(*_):
    try:
        upload()
    finally:
        await trio.sleep_forever()  # noqa: ASYNC102


FAILURES = [upload_async, upload_twice, upload_in_nursery, upload_in_thread, upload_on_asyncio]


@pytest.fixture(autouse=True)
def without_collector():
    Download.alive.clear()
    Download.made = 0
    logging.disable()  # pytest keeps every record, with its exception
    gc.disable()
    yield
    gc.enable()
    logging.disable(logging.NOTSET)


async def assert_freed(schedule=None):
    """Wait until the jobs finish and their threads release their references. A leak makes this time out."""
    with trio.move_on_after(30):
        while Download.made < JOBS:  # noqa: ASYNC110
            await trio.sleep(0.001)
        if schedule is not None:
            schedule.pause()
        while Download.alive or (schedule and schedule.active):  # noqa: ASYNC110
            await trio.sleep(0.001)
    assert (Download.made >= JOBS, len(Download.alive)) == (True, 0)


@pytest.mark.actor_system(unread_failures=(ConnectionError, RuntimeError, TimeoutError))
@pytest.mark.parametrize("handler", [*FAILURES, upload, refuse, hang, hang_in_cleanup])
async def test_channel_worker(handler):
    timeout = 0.002 if handler in (hang, hang_in_cleanup) else None
    async with open_system() as system, open_channels("embedded:", system=system) as kv, kv.producer("jobs") as jobs:
        worker = ChannelWorker(kv, "jobs", handler, backoff=Backoff(60), timeout=timeout)
        await system.supervise(one_for_one(), Child(worker))
        await jobs.put_many([b"job"] * JOBS)
        await assert_freed()


@pytest.mark.actor_system(unread_failures=ConnectionError)
@pytest.mark.parametrize("handler", [upload_async, upload, refuse])
async def test_tube_worker(handler, tmp_path):
    address = f"unix:{tmp_path}/s"
    async with open_system() as system:
        server = await system.spawn(lambda: TubeServer(TubeSettings(directory=None), listen=[(address, 0)]))
        worker = TubeWorker(address, "default", handler, backoff=Backoff(60))
        await system.supervise(one_for_one(), Child(worker), needs=[server])
        async with await TubeClient.connect(address) as client:
            for _ in range(JOBS):
                await client.put(b"job")
        await assert_freed()


@pytest.mark.actor_system(unread_failures=(ConnectionError, RuntimeError))
@pytest.mark.parametrize("job", [*FAILURES, hang, hang_in_cleanup])
@pytest.mark.parametrize("on_failure", ["continue", "raise"])
async def test_scheduled_job(job, on_failure):
    limit = 0.002 if job in (hang, hang_in_cleanup) else None
    schedule = Schedule("upload", job, FixedDelay(0.001), max_run_time=limit, on_failure=on_failure)
    async with open_system() as system:
        await system.supervise(
            one_for_one(max_restarts=1000, backoff=Backoff(0.001, max=0.001)), Child(ScheduledTask, schedule)
        )
        await assert_freed(schedule)


class Upload(Request[None]):
    pass


class UploadInline(Request[None]):
    pass


class UploadLater(Request[None]):
    pass


class Uploader(Actor[Upload | UploadInline | UploadLater]):
    @handles(Upload)
    async def handle(self, msg):
        await upload_twice()

    @handles(UploadInline)
    def handle_inline(self, msg):
        upload()

    @handles(UploadLater)
    async def handle_later(self, msg):
        self.context.start_soon(upload_async)
        await trio.sleep_forever()


@pytest.mark.parametrize("message", [Upload, UploadInline, UploadLater])
async def test_supervised_actor(message):
    async with open_system() as system:
        strategy = one_for_one(max_restarts=JOBS, within=600, backoff=Backoff(0.001, max=0.001))
        ref = (await system.supervise(strategy, Child(Uploader, name="uploader"))).child("uploader", Uploader)
        for _ in range(JOBS):
            try:
                await ref.ask(message())
            except ActorCrashed as error:
                text = "".join(traceback.format_exception(error.cause))
            assert 'in send\n    raise error(f"cannot upload' in text
        await assert_freed()


@attrs.frozen
class Store(Request[None]):
    function: str


@attrs.frozen
class StoreInline(Request[None]):
    remind: bool = False


class Album(Entity[Store | StoreInline, int]):
    @handles(Store)
    async def handle(self, msg: Store) -> None:
        await globals()[msg.function]()

    @handles(StoreInline)
    def handle_inline(self, msg: StoreInline) -> None:
        if msg.remind:
            self.remind("upload", StoreInline(), after=0)
        else:
            upload()


@pytest.mark.actor_system(unread_failures=ConnectionError)
@pytest.mark.parametrize(
    "message",
    [Store("upload_twice"), Store("hang"), Store("hang_in_cleanup"), StoreInline(), StoreInline(remind=True)],
    ids=repr,
)
async def test_entity(message):
    async with open_system() as system, open_entities(system, Album, store="embedded:") as entities:
        keys = count()
        while Download.made < JOBS:
            with suppress(ActorCrashed, trio.TooSlowError):
                await entities.ref(Album, str(next(keys))).ask(message, timeout=0.02)
        await assert_freed()


async def test_log_handler_sees_the_local_variables():
    seen = []

    class Tracker(logging.Handler):
        def emit(self, record):
            seen.extend(name for frame, _ in traceback.walk_tb(record.exc_info[2]) for name in frame.f_locals)

    logging.disable(logging.NOTSET)
    logging.getLogger("tenure").addHandler(tracker := Tracker(logging.ERROR))
    try:
        async with open_system() as system, open_entities(system, Album, store="embedded:") as entities:
            with pytest.raises(ActorCrashed):
                await entities.ref(Album, "holiday").ask(StoreInline())
    finally:
        logging.getLogger("tenure").removeHandler(tracker)
    assert "download" in seen


async def test_lane():
    async with open_runtime() as context:
        lane = context.lanes.storage_io
        for _ in range(JOBS):
            with suppress(ConnectionError):
                await lane.run(upload)
        await assert_freed()


async def test_lane_from_thread():
    async with open_runtime() as context:
        lane = context.lanes.storage_io

        def call():
            with suppress(ConnectionError):
                lane.call_from_thread(upload)

        for _ in range(JOBS):
            await trio.to_thread.run_sync(call)
        await assert_freed()


async def test_call_asyncio():
    for _ in range(JOBS):
        with suppress(ConnectionError):
            await upload_on_asyncio()
    await assert_freed()


@pytest.mark.parametrize("how", ["call", "enter", "ask"])
def test_call_from_asyncio(how):
    async def main():
        async with aio.open_system() as system:
            strategy = one_for_one(max_restarts=JOBS, within=600, backoff=Backoff(0.001, max=0.001))
            ref = (await aio.call(system.supervise(strategy, Child(Uploader, name="uploader")))).child(
                "uploader", Uploader
            )
            for _ in range(JOBS):
                with suppress(ConnectionError, ActorCrashed):
                    if how == "call":
                        await aio.call(upload_async())
                    elif how == "ask":
                        await aio.ask(ref, UploadInline())
                    else:
                        async with aio.enter(nullcontext()):
                            upload()
            await aio.call(assert_freed())

    asyncio.run(main())


@pytest.mark.parametrize("thread", [False, True])
async def test_task_of_a_runtime_that_continues(thread):
    with pytest.raises(ExceptionGroup) as raised:
        async with open_runtime(RuntimeConfig(signals=False, on_poison="degrade")) as context:
            for number in range(JOBS):
                component = context.component(f"upload-{number}")
                if thread:
                    component.lanes.start_thread(upload, name="upload")
                else:
                    component.group.spawn(upload_async, name="upload")
            await assert_freed()
    assert [type(error) for error in raised.value.exceptions] == [ConnectionError] * JOBS
