"""`tenure jobs --list`, `--show`, `--cancel`, `--pause` and `--resume`."""

import re

import pytest
import trio
from pydantic import SecretStr

from actors.app import App
from actors.cli import main
from tests._subprocess import TIMEOUT
from tests.actors.cli._app import app, charge, greet, refund

from .test_jobs import APP, fail, jobs, other_app, url  # noqa: F401 (fixtures)

# ruff: noqa: F811


async def shown(jobs, id, condition, target="other:app"):
    with trio.fail_after(TIMEOUT):
        while not condition(found := await jobs("--show", id, "--json", target=target)):  # noqa: ASYNC110
            await trio.sleep(0.02)
    return found


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_failed_job_is_shown_with_its_traceback_and_times(jobs, url):
    (id,) = await fail(jobs, (charge, "a"))
    text = await jobs("--show", f" {id.upper()}\n")
    assert re.search(r"state: +failed\n.*arguments: +text='a'\n\nAttempt on \S+:\d+, from \S+ to \S+ ", text, re.S)
    assert '    raise ValueError(f"declined' in text
    found = await jobs("charge", "--show", id, "--json")
    (attempt,) = found["attempts"]
    assert found["enqueued_at"] <= attempt["started_at"] <= attempt["ended_at"] <= found["finished_at"] + 0.01
    assert attempt["traceback"] == (await jobs("--failed", "--json"))["failed"][0]["traceback"]
    assert "; it is a call of charge" in await jobs("greet", "--show", id, status=2)
    assert f"use: tenure jobs {APP} --show {id}" in await jobs(id, status=2)
    assert "has already finished: its state is failed" in await jobs("--cancel", id, status=2)


async def test_lists_are_newest_first_and_limited(jobs, url):
    ids = [await job.enqueue(value) for job, value in ((greet, "Ada"), (refund, 1), (greet, "Bo"))]
    later = await greet.options(delay=3600).enqueue("Cy")
    for arguments, expected, has_more in (
        (["--list", "Waiting"], ids[::-1], False),
        (["greet", "--list", "all", "--limit", "2"], [later, ids[2]], True),
        (["--list", "canceled"], [], False),
    ):
        found = await jobs(*arguments, "--json")
        assert ([each["id"] for each in found["jobs"]], found["has_more"]) == (expected, has_more)
    assert re.search(rf"{later} +greet +scheduled +in (59|60) min +0 +name='Cy'\n", await jobs("--list", "scheduled"))
    assert "--list takes waiting, scheduled" in await jobs("--list", "done", status=2)


async def test_each_waiting_job_has_its_reason(jobs, url, other_app):
    async def reason(id, code):
        found = await shown(jobs, id, lambda found: found["reason"] and found["reason"]["code"] == code)
        return " ".join(found["reason"].values())

    async def hang() -> None:
        await trio.sleep_forever()

    limited = other_app.job(name="limited", global_concurrency=1)(hang)
    single = other_app.job(name="single", concurrency=1)(hang)
    locked = other_app.job(name="locked")(hang)

    @App("shop").job(name="locked")
    async def newer(added: int) -> None: ...

    first = await single.enqueue()
    assert "No process serves" in await reason(first, "not_served")
    assert await jobs("--pause", "single", "--json", target="other:app") == {"paused": ["single"]}
    async with other_app.open():
        assert "paused" in await reason(first, "paused")
        assert "single is paused. Resume it with: tenure jobs other:app single --resume" in await jobs(
            target="other:app"
        )
        assert await jobs("single", "--resume", target="other:app") == "Resumed single.\n"
        assert "concurrency allows 1 at a time in its only process" in await reason(await single.enqueue(), "limit")
        await limited.enqueue()
        assert "global_concurrency allows 1" in await reason(await limited.enqueue(), "limit")
        holder, behind = [await locked.options(lock="k").enqueue() for _ in range(2)]
        assert f"behind job {holder}" in await reason(behind, "lock")
        assert "lacks 'added'" in await reason(await newer.enqueue(1), "newer_code")
        assert re.search(rf"{first} +single +running .* on \S+:\d+\n", await jobs(target="other:app"))
        assert await jobs("--cancel", "all", "--json", target="other:app") == {"cancelled": 7}
        await shown(jobs, first, lambda found: found["state"] == "cancelled")


async def test_cancelling_an_id_explains_the_interruption_only_for_a_running_job(jobs, url, other_app):
    @other_app.job(concurrency=1)
    async def hang() -> None:
        await trio.sleep_forever()

    async with other_app.open():
        running, waiting = [await hang.enqueue() for _ in range(2)]
        await shown(jobs, running, lambda found: found["state"] == "running")
        assert await jobs("--cancel", waiting, target="other:app") == "Cancelled 1 job.\n"
        assert "Cancelled 1 job. A running job ends when" in await jobs("--cancel", running, target="other:app")
        await shown(jobs, running, lambda found: found["state"] == "cancelled")


async def test_results_and_arguments_are_shown_without_their_secrets(jobs, url, other_app):
    @other_app.job(keep_result=60)
    async def rotate(old: SecretStr) -> SecretStr:
        return SecretStr(old.get_secret_value() * 2)

    @other_app.job(keep_result=60)
    async def count() -> list[int]:
        return [1, 2]

    async with other_app.open():
        await rotate.result(id := await rotate.enqueue(SecretStr("hunter2")))
        await count.result(counted := await count.enqueue())
    for target in "other:app", APP:
        assert "hunter2" not in await jobs("--show", id, target=target) + await jobs("--list", "all", target=target)
    assert "  result:     [1, 2]\n" in await jobs("--show", counted, target="other:app")


async def test_large_actions_show_their_progress(jobs, url, capsys):
    await app.enqueue_many(greet.options(delay=60).prepare("Ada") for _ in range(1200))
    spared = await greet.enqueue("Bo")
    assert await trio.to_thread.run_sync(main, ["jobs", APP, "greet", "--cancel", "scheduled"]) == 0
    out, err = capsys.readouterr()
    assert (out, err.splitlines()[0]) == ("Cancelled 1,200 jobs.\n", "Cancelled 500 of 1,200...")
    assert await jobs("--cancel", spared) == "Cancelled 1 job.\n"
    assert "that job is cancelled" in await jobs("--retry", spared, status=2)
    assert "--cancel takes an id, waiting" in await jobs("--cancel", "failed", status=2)


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize(
    "arguments", [["--show", "ID"], ["--list", "failed"], ["--retry", "ID"], ["charge", "--pause"]]
)
async def test_commands_for_one_job_or_page_count_nothing(jobs, url, monkeypatch, arguments):
    (id,) = await fail(jobs, (charge, "a"))
    monkeypatch.delattr("actors._jobs.table._sqlite._admin.queues")
    await jobs(*(id if each == "ID" else each for each in arguments))
