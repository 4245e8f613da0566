"""`tenure jobs --match`, repeated actions, and running jobs and schedules now."""

import time
from datetime import UTC, datetime

import pytest
import trio
from pydantic import SecretStr

from actors import Backoff
from actors.app import App, current_job
from actors.cli import main
from tests._polling import until
from tests.leases._etcd import EtcdServer

from .test_jobs import jobs, other_app, url  # noqa: F401 (fixtures)

# ruff: noqa: F811

OTHER = "other:app"


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.system)])
def store(request, monkeypatch):
    if request.param == "sqlite":
        request.getfixturevalue("url")
    elif request.param == "postgres":
        monkeypatch.setenv("TENURE_STORE", request.getfixturevalue("postgres_schema"))
    else:
        with EtcdServer("default", name="jobs") as server:
            monkeypatch.setenv("TENURE_STORE", server.url("shop"))
            yield
        return
    yield


on_every_store = pytest.mark.parametrize(
    "store", ["sqlite", *(pytest.param(name, marks=pytest.mark.system) for name in ("postgres", "etcd"))], indirect=True
)


@pytest.fixture
def run(jobs):
    return lambda *arguments, status=0: jobs(*arguments, status=status, target=OTHER)


async def failures(run, count):
    await until(lambda: run("--json"), accepts=lambda rows: sum(row["failed"] for row in rows) == count)


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        (["4711"], "ab"),
        (["customer=4711"], "ab"),
        (['"Customer": 4711'], "ab"),
        (["471"], ""),
        (["order=47"], "a"),
        (["order=47.5"], "b"),
        (["order=47-B"], "c"),
        (["47"], "abc"),
        (["tier: go"], "b"),
        (["tier=go"], ""),
        (["4711", "gold"], "b"),
        (["note=STRASSE 5"], "a"),
        (["Zoe\N{COMBINING DIAERESIS}"], "c"),
        (["C:\\data"], "c"),
        (["o'brien"], "c"),
        (["account:9"], "a"),
        (["once-c"], "c"),
        (["%"], ""),
        ([".*"], ""),
        (["hunter2"], ""),
        (["bill"], ""),
    ],
)
async def test_a_search_finds_what_a_list_shows(run, url, other_app, texts, expected):
    @other_app.job
    async def bill(customer: int, note: str = "", more: dict | None = None, key: SecretStr | None = None) -> None: ...

    ids = {
        "a": await bill.options(lock="account:9").enqueue(4711, "Straße 5", {"order": 47}, key=SecretStr("hunter2")),
        "b": await bill.options(delay=60).enqueue(
            1, "x" * 20_000, {"customer": 4711, "tier": "gold", "order": 47.5, "old_order": 47}
        ),
        "c": await bill.options(unique="once-c").enqueue(47110, "Zoë O'Brien C:\\data", {"order": "47-B"}),
    }
    found = await run(*(f"--match={text}" for text in texts), "--json")
    assert {each["id"] for each in found["jobs"]} == {ids[name] for name in expected}
    assert [each["id"] for each in (await run("--match", ids["c"].upper(), "--json"))["jobs"]] == [ids["c"]]


@pytest.mark.actor_system(unread_failures=(KeyError, TimeoutError))
@on_every_store
async def test_only_one_cause_is_retried_and_each_job_once(run, store, other_app):
    runs = []

    @other_app.job(retries=0)
    async def charge(customer: int) -> None:
        runs.append(customer)
        raise TimeoutError("gateway") if customer % 2 else KeyError("currency")

    async with other_app.open():
        for customer in range(24):
            await charge.enqueue(customer)
        await failures(run, 24)
        text = await run("--failed", "--match", "gateway", "--limit", "1")
        assert f"Retry the 12 matching jobs with: tenure jobs {OTHER} --retry all --match=gateway\n" in text
        assert len((await run("--list", "failed", "--match", "keyerror", "--json"))["jobs"]) == 12
        assert await run("--retry", "ALL", "--match", "gateway") == "Retried 12 failed jobs.\n"
        await failures(run, 24)
        assert (
            await run("--discard", "all", "--match", "KeyError", "--match", "customer=2") == "Discarded 1 failed job.\n"
        )
        await failures(run, 23)
    assert sorted(runs[24:]) == [*range(1, 24, 2)]


async def test_a_search_covers_many_steps_and_queues(run, store, other_app):
    async def send(customer: int, plan: str) -> None: ...

    senders = [other_app.job(name=name)(send) for name in ("mail", "sms")]
    calls = [
        job.options(delay=n % 2 * 60).prepare(n, "free" if n % 7 else "paid") for n in range(700) for job in senders
    ]
    await other_app.enqueue_many(calls)
    found = await run("--list", "all", "--match", "paid", "--limit", "199", "--json")
    assert (len({each["id"] for each in found["jobs"]}), found["has_more"]) == (199, True)
    assert await run("sms", "--cancel", "all", "--match", "paid") == "Cancelled 100 jobs.\n"
    assert [row["states"]["cancelled"] for row in await run("--json")] == [0, 100]


@pytest.mark.parametrize(
    "arguments",
    [
        ["--cancel", "all", "--match", ""],
        ["--cancel", "all", "--match", " '' "],
        ["--cancel", "ID", "--match", "x"],
        ["--cancel", "waiting", "--cancel", "failed"],
        ["--pause", "--match", "x"],
        ["--retry", "running"],
    ],
)
async def test_a_selection_that_could_be_misread_is_refused(run, url, other_app, arguments):
    @other_app.job
    async def mail(text: str) -> None: ...

    id = await mail.enqueue("x")
    await run(*(id if each == "ID" else each for each in arguments), status=2)
    assert ((await mail.get(id)).state, (await run("--json"))[0]["is_paused"]) == ("waiting", False)


async def test_a_repeated_action_applies_to_each_value(run, url, other_app):
    async def send() -> None: ...

    mail, _, _ = [other_app.job(name=name)(send) for name in ("mail", "sms", "fax")]
    a, b, c, d = [await mail.enqueue() for _ in range(4)]
    assert await run("--cancel", a, "--cancel", b, "--cancel", a) == "Cancelled 2 jobs.\n"
    text = await run("--cancel", "unknown", "--cancel", c, status=2)
    assert text.startswith("Cancelled 1 job.\ntenure jobs: no job has the id 'unknown'")
    assert [each.id for each in await mail.list("waiting")] == [d]
    assert await run("--pause", "mail", "--pause", "sms", "--json") == {"paused": ["mail", "sms"]}


async def test_a_job_that_an_id_and_a_state_both_select_is_changed_once(run, url, other_app):
    @other_app.job
    async def mail() -> None: ...

    later, _ = [await mail.options(delay=3600).enqueue() for _ in range(2)]
    assert await run("--retry", "scheduled", "--retry", later, "--json") == {"retried": 2}
    assert await run("--cancel", "waiting", "--cancel", later) == "Cancelled 2 jobs.\n"


async def test_retrying_and_scheduled_jobs_run_now(run, store, other_app):
    runs = []

    @other_app.job(backoff=Backoff(3600, max=3600))
    async def hook(name: str) -> None:
        runs.append((name, current_job().attempt))
        raise ConnectionError("down")

    async def retrying(count):
        await until(lambda: hook.list("retrying"), accepts=lambda found: len(found) == count == len(dict(runs)))

    async with other_app.open():
        a, later = await hook.enqueue("a"), await hook.options(delay=3600).enqueue("later")
        await retrying(1)
        assert (await run("--retry", "all"), await hook.retry(a)) == ("Retried 0 failed jobs.\n", False)
        assert await run("--retry", later) == "Made 1 job due now.\n"
        await retrying(2)
        assert await run("--retry", "retrying", "--retry", "scheduled", "--json") == {"retried": 2}
        await retrying(2)
    assert sorted(runs) == [("a", 1), ("a", 2), ("later", 1), ("later", 2)]


@on_every_store
async def test_a_schedule_runs_now(run, store, other_app):
    runs = []

    @other_app.cron("0 3 29 2 *")
    async def report() -> None:
        runs.append(current_job().scheduled_at.timestamp())

    async with other_app.open():
        began = time.time()
        assert "Enqueued an extra run of report. Show it with" in await run("--retry", "report")
        await until(lambda: runs)
    assert began - 1 <= runs[0] <= time.time()


async def test_a_missed_tick_runs_once_with_its_own_time(run, store, other_app, monkeypatch):
    runs, tick = [], datetime.fromtimestamp(int(time.time()) + 5, UTC)

    @other_app.cron(f"{tick.second} {tick.minute} {tick.hour} * * *", zone="UTC")
    async def nightly() -> None:
        runs.append(current_job().scheduled_at)

    async with other_app.open():
        await until(lambda: other_app._route.running().queues.stores.control.get("apps/shop/schedules/nightly"))
    if runs or time.time() > tick.timestamp():
        pytest.skip("the machine was too slow to miss the tick")
    await trio.sleep(tick.timestamp() + 1.5 - time.time())
    monkeypatch.setattr("actors._jobs.monitor._status.MAX_LATENESS", 0)
    assert f"Enqueue it with: tenure jobs {OTHER} --retry nightly" in await run()
    text = await run("--retry", "nightly")
    assert ("the missed run" in text, f"--show nightly-{tick:%Y%m%dT%H%M%SZ}\n" in text) == (True, True)
    assert "has enqueued the tick" not in await run()
    async with other_app.open():  # It catches up.
        await until(
            lambda: run("--json"), accepts=lambda rows: rows[0]["schedule"]["last_run"] and not rows[0]["backlog"]
        )
    assert runs == [tick]


async def test_a_secret_result_stays_masked_after_its_type_has_changed(run, url, other_app):
    @(old := App("shop")).job(name="rotate", keep_result=60)
    async def secret() -> SecretStr:
        return SecretStr("hunter2")

    @other_app.job(keep_result=60)
    async def rotate() -> str:
        return "public"

    async with old.open():
        await secret.result(id := await secret.enqueue())
    async with other_app.open():
        await rotate.result(new := await rotate.enqueue())
    assert [(await run("--show", each, "--json"))["result"] for each in (id, new)] == ["**********", "public"]


@pytest.mark.parametrize("size", [8150, 8170, 8175, 8180, 8185, 8190, 70_000])
async def test_a_list_shows_the_start_of_large_arguments(jobs, url, other_app, capsys, size):
    @other_app.job
    async def upload(customer: int, data: bytes, name: str) -> None: ...

    await upload.enqueue(4711, b"x" * size, "scan.pdf")
    assert await trio.to_thread.run_sync(main, ["jobs", OTHER, "--list", "all"]) == 0
    line = capsys.readouterr().out.splitlines()[1].removesuffix("No process serves this job.").rstrip()
    assert "customer=4711, data=" in line
    assert line.endswith(("name='scan.pdf'", ", ...", "name=<9 bytes>"))
    assert (f"data=<{size + 5:,} bytes>, ..." in line) == (size == 70_000)
