"""A registration while the app is running is accepted, and takes effect at the next start."""

from actors import handles
from actors.app import App
from actors.entities import Entity


async def test_a_late_job_and_late_hooks_wait_for_the_next_start(url, caplog):
    app, seen = App("shop", url), []

    @app.job
    async def early() -> None:
        seen.append("early")

    async with app.open():

        @app.job
        async def late() -> None:
            seen.append("late")

        @app.around_attempt
        def attempt(job):
            seen.append("attempt")
            yield

        @app.around_run
        async def run():
            seen.append("run")
            yield

        app.topic("news", str)
        id = await late.enqueue()
        await early.result(await early.enqueue())
        assert (seen, (await late.get(id)).state) == (["early"], "waiting")
    warned = [each.split()[0] for each in caplog.messages if "this process does not run it" in each]
    assert warned == ["late", "attempt", "run", "news"]
    async with app.open():
        await late.result(id)
    assert seen == ["early", "run", "attempt", "late"]


async def test_a_late_entity_is_called_through_the_store(url):
    web, worker, seen = App("shop", url), App("shop", url), []

    @worker.entity
    class Inbox(Entity[str, int]):
        @handles(str)
        def receive(self, msg: str) -> None:
            seen.append(msg)

    @web.job
    def work() -> None: ...

    async with worker.open(), web.open():
        web.entity(Inbox)
        await web.ref(Inbox, "a").send("hello")
    assert seen == ["hello"]
