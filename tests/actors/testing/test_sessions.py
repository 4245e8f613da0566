"""The verdicts of whole pytest sessions without any settings, also of tests that use none of the kit's fixtures."""

import re

import pytest

from .test_fixtures import run_pytest

pytestmark = [pytest.mark.system, pytest.mark.smoke]

PROGRAM = """
import asyncio
import json

import pytest
import trio

from actors import Actor, ActorCrashed, Call, Child, aio, method, one_for_one, open_system
from actors.app import App
from actors.testing import explored, open_test_system, run_simulation, simulated

class Mailer(Actor[Call["Mailer"]]):
    @method
    def report(self) -> None:
        print(self.cuont)

    @method
    def parse(self) -> None:
        json.loads("{")

async def start(system):
    return await (await system.supervise(one_for_one())).start(Child(Mailer))

async def crash(system, message=Mailer.report()):
    (await start(system)).tell(message)
    await system.wait_idle()

async def in_own_system():
    async with open_system() as system:
        await crash(system)
"""

FAILING = """
async def test_fixture(actor_system):
    await crash(actor_system)
    await crash(actor_system, Mailer.parse())
    (await start(actor_system)).tell(7)

@pytest.mark.trio
async def test_plain_trio():
    await in_own_system()

def test_sync():
    trio.run(in_own_system)

def test_asyncio():
    async def main():
        async with aio.open_system() as system:
            await aio.call(crash(system))

    asyncio.run(main())

def test_app():
    app = App("shop", "embedded:")

    @app.job(retries=0)
    def mail() -> None:
        raise ConnectionError

    async def main():
        async with app.open():
            await mail.enqueue()
            await trio.sleep(0.3)

    trio.run(main)
"""


def test_an_unseen_error_fails_its_test_and_the_advised_lines_repair_it(tmp_path):
    (tmp_path / "test_it.py").write_text(PROGRAM + FAILING)
    done = run_pytest(tmp_path)
    assert "5 failed" in done.stdout, done.stdout
    assert "cuont" in done.stdout
    assert "test_it.py:15 in report" in done.stdout

    repaired = FAILING
    for name, report in re.findall(r"(?s)\n_+ (test_\w+) _+\n(.*?)(?=\n-+ Captured)", done.stdout):
        advice = report.rpartition("on purpose, write:")[2]
        lines = re.findall(r"(from \S+ import \w+|@pytest.mark.actor_system\(.*\))", advice)
        repaired = re.sub(rf"((@.*\n)?(async )?def {name}\()", "\n".join([*lines, r"\1"]), repaired)
    assert "unread_failures=(AttributeError, JSONDecodeError, MessageRefused)" in repaired
    (tmp_path / "test_it.py").write_text(PROGRAM + repaired)
    done = run_pytest(tmp_path)
    assert "5 passed" in done.stdout, done.stdout


OTHERS = """
@pytest.mark.actor_system(unread_failures=AttributeError)
def test_the_marker_covers_a_test_system():
    simulated()(crash)()

@pytest.fixture
def crashes_in_teardown():
    yield
    trio.run(in_own_system)

def test_teardown(crashes_in_teardown):
    pass

def test_own_failure():
    trio.run(in_own_system)
    assert False

@pytest.mark.actor_system(unread_failures=[KeyError])
def test_bad_option():
    pass

def test_nothing_is_left_over():
    pass
"""


def test_each_error_belongs_to_one_phase_of_one_test(tmp_path):
    (tmp_path / "test_it.py").write_text(PROGRAM + OTHERS)
    done = run_pytest(tmp_path)
    assert "1 failed, 3 passed, 2 errors" in done.stdout, done.stdout
    assert "ERROR at teardown of test_teardown" in done.stdout
    assert "Earlier, /Mailer-2 raised AttributeError" in done.stdout
    assert "unread_failures must be an exception class or a tuple" in done.stdout


SHUTDOWNS = """
import trio

from actors.testing import open_test_system

async def test_as_first_written(actor_system):
    actor_system.drain()
    await trio.sleep(10)
    assert actor_system.report.is_healthy()

async def test_as_advised(actor_system):
    async with open_test_system() as system:
        pass
    assert system.report.is_healthy()
"""


def test_a_test_that_stops_the_fixtures_system_is_told_how_to_test_a_shutdown(tmp_path):
    (tmp_path / "test_it.py").write_text(SHUTDOWNS)
    done = run_pytest(tmp_path)
    assert "1 failed, 1 passed" in done.stdout, done.stdout
    assert "put the work in `async with open_test_system() as system:`" in done.stdout


TESTER = """
from actors import handles
from actors.app import JobEnded
from actors.entities import Entity

app = App("shop", "embedded:")
ERRORS = {each.__name__: each for each in (AssertionError, KeyError, NameError)}

@app.job(retries=0)
def fail(name: str) -> None:
    raise ERRORS[name]

@app.entity
class Order(Entity[Call["Order"] | JobEnded, int]):
    @method
    def place(self, name: str) -> None:
        self.enqueue(fail, name)

    @method
    def throw_later(self, name: str) -> None:
        self.remind("throw", Order.throw(name), after=1)

    @method
    def throw(self, name: str) -> None:
        raise ERRORS[name]

    @handles(JobEnded)
    def ended(self, msg: JobEnded) -> None:
        pass

@pytest.mark.parametrize("name", ERRORS)
@pytest.mark.parametrize("how", ["ignored", "read", "raised", "ended", "reminder", "raised_reminder"])
def test_it(how, name):
    with app.testing() as jobs:
        if how in ("ignored", "read", "raised"):
            fail.enqueue_sync(name)
        else:
            app.ref(Order, "a").send_sync(Order.place(name) if how == "ended" else Order.throw_later(name))
        if how.startswith("raised"):
            with pytest.raises(ERRORS[name]):
                jobs.run(during=1.1)
        else:
            jobs.run(raises=False, during=1.1)
        if how == "read":
            assert fail.list_sync("failed")
"""


def test_a_tester_that_does_not_raise_hides_no_mistake(tmp_path):
    (tmp_path / "test_it.py").write_text(PROGRAM + TESTER)
    done = run_pytest(tmp_path, "-rf")
    unread = {f"{how}-{name}" for how in ("ignored", "ended", "reminder") for name in ("AssertionError", "NameError")}
    assert {*re.findall(r"FAILED \S+\[(\S+)\]", done.stdout)} == {*unread, "read-AssertionError", "read-NameError"}, (
        done.stdout
    )
    assert "8 failed, 10 passed" in done.stdout


CHILDREN = """
from actors import Backoff
from actors.app import current_job

app = App("shop", "embedded:")

@app.job(process=True, backoff=Backoff(0.01), keep_result=60)
def render(code: str) -> None:
    if current_job().attempt == 1:
        exec(code)

@pytest.mark.actor_system(unread_failures=TypeError)
async def test_it():
    async with app.open():
        for code in ("{}['tea']", "len(7)", "typo", "assert 1 > 2"):
            await render.result(await render.enqueue(code))
"""


def test_the_errors_of_a_jobs_child_process_keep_their_classes(tmp_path):
    (tmp_path / "test_it.py").write_text(PROGRAM + CHILDREN)
    done = run_pytest(tmp_path)
    assert "unread_failures=(TypeError, NameError, AssertionError))" in done.stdout, done.stdout
