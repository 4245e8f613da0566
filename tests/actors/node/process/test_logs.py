"""The children of actors and lanes log through the parent's handlers, and print their stack after a fatal signal."""

import pytest

from tests._subprocess import collect, start

pytestmark = pytest.mark.system

PROGRAM = """
import atexit, ctypes, logging, os, resource, sys, time
import trio
from actors import Actor, ActorError, Child, method, one_for_one, open_system
from actors.node import in_process
from lifecycle import LanePolicy, WorkerDied

log = logging.getLogger("work")
{definitions}

class Runner(Actor):
    @method
    def run(self) -> None:
        work()

async def main():
    async with open_system(shutdown_within=60) as system:
        try:
            if sys.argv[1] == "lane":
                await system.service.lanes.processes("work", LanePolicy(max_concurrency=1, task_timeout=60)).run(work)
            else:
                supervisor = await system.supervise(one_for_one())
                await (await supervisor.start(Child(in_process(Runner), restart="temporary"))).ask(Runner.run())
        except ActorError, WorkerDied:
            pass

if __name__ == "__main__":
    {setup}
    trio.run(main)
"""

BOTH = pytest.mark.parametrize("kind", ["actor", "lane"])


@pytest.fixture
def run(tmp_path):
    def run(kind, definitions, setup):
        (tmp_path / "program.py").write_text(PROGRAM.format(definitions=definitions, setup=setup))
        status, output, errors = collect(start("program.py", kind, cwd=tmp_path, fork=False))
        assert status == 0, errors
        return output, errors

    return run


LOGS_AND_CRASHES = """
def work():
    log.debug("hidden")
    logging.info("root", extra={"order": 1})
    try:
        {}["key"]
    except KeyError:
        log.exception("failed", extra={"order": 2})
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    ctypes.string_at(0)
"""


@BOTH
def test_records_keep_their_data_and_survive_a_fatal_signal(run, kind):
    setup = """logging.basicConfig(level="INFO", stream=sys.stdout, format="%(levelname)s %(order)s %(message)s")
    logging.root.handlers[0].addFilter(lambda record: not record.name.startswith("tenure"))"""
    output, errors = run(kind, LOGS_AND_CRASHES, setup)
    assert output.startswith("INFO 1 root\nERROR 2 failed\nTraceback")
    assert output.endswith("KeyError: 'key'\n")
    assert errors.startswith("Fatal Python error: Segmentation fault")
    assert " in work\n" in errors


FLOODS = """
class Slow(logging.Handler):
    def emit(self, record):
        number = record.args[0]
        if number == 0:
            time.sleep(0.5)
            print("waits" if not os.path.exists("done") else "has no limit")
        elif number == 1995:
            time.sleep(2.5)  # longer than the parent waits for a thread at the end of a child
        print(number)

def work():
    for number in range(2000):
        log.warning("%d %s", number, "x" * 1000)
    open("done", "w").close()
    os._exit(1)
"""


@BOTH
def test_a_flood_waits_for_a_slow_handler_and_no_exit_loses_its_end(run, kind):
    output, _ = run(kind, FLOODS, "log.addHandler(Slow())")
    assert output.split() == ["waits", *map(str, range(2000))]


TELLS = """
class Alerts(Actor):
    @method
    def show(self, text: str) -> None:
        print(text)

class Alert(logging.Handler):
    def emit(self, record):
        self.alerts.tell(Alerts.show(record.getMessage()))

def work():
    log.error("failed")

async def with_alerts(main):
    async with open_system() as system:
        Alert.alerts = await system.spawn(Alerts)
        log.addHandler(Alert())
        await main()
"""


@BOTH
def test_a_handler_can_send_an_actor_a_message(run, kind):
    assert run(kind, TELLS, "sys.exit(trio.run(with_alerts, main))") == ("failed\n", "")


def test_an_actors_exit_handler_can_log(run):
    assert run("actor", "def work():\n    atexit.register(log.warning, 'last')", "pass") == ("", "last\n")


CONFIGURES = """
def work():
    logging.basicConfig(level="DEBUG", format="own %(message)s", {place})
    log.debug("detail")
    log.warning("problem")
"""


@pytest.mark.parametrize(
    ("setup", "place", "expected"),
    [
        ("pass", "", ("", "own detail\nown problem\n")),
        ("logging.basicConfig()", "", ("", "own detail\nown problem\n")),
        ("logging.basicConfig()", "stream=sys.stdout", ("own detail\nown problem\n", "WARNING:work:problem\n")),
    ],
)
def test_the_function_of_a_lane_can_configure_logging_and_no_stream_gets_a_record_twice(run, setup, place, expected):
    assert run("lane", CONFIGURES.format(place=place), setup) == expected


@BOTH
def test_a_handler_from_the_import_gets_a_record_once(run, kind):
    definitions = "logging.basicConfig(level='INFO')\ndef work():\n    log.info('once')"
    assert run(kind, definitions, "logging.getLogger('tenure').setLevel('ERROR')") == ("", "INFO:work:once\n")


def test_an_actor_follows_what_the_program_has_changed_since_the_import(run):
    definitions = "logging.basicConfig(level='DEBUG')\ndef work():\n    log.info('hidden')\n    log.error('shown')"
    setup = "logging.basicConfig(level='ERROR', format='%(message)s!', stream=sys.stdout, force=True)"
    assert run("actor", definitions, setup) == ("shown!\n", "")


def test_a_worker_imports_logging_only_when_a_call_does(run):
    definitions = """
from functools import partial
work = partial(exec, "import sys; print('logging' in sys.modules); import logging; logging.info('late')", {})
"""
    setup = "logging.basicConfig(level='INFO'); logging.getLogger('tenure').setLevel('ERROR')"
    assert run("lane", definitions, setup) == ("False\n", "INFO:root:late\n")


NESTS = """
import threading

def fail():
    try:
        {}["key"]
    except KeyError:
        log.exception("failed")

class Inner(Actor):
    @method
    def run(self) -> None:
        fail()

async def nest():
    async with open_system() as system:
        await (await system.spawn(in_process(Inner))).ask(Inner.run())

def work():
    thread = threading.Thread(target=trio.run, args=(nest,))
    thread.start()
    thread.join()
"""


def test_the_record_of_a_childs_child_reaches_the_programs_handler(run):
    setup = """logging.basicConfig(stream=sys.stdout, format="%(levelname)s %(message)s")"""
    output, errors = run("actor", NESTS, setup)
    assert output.startswith("ERROR failed\nTraceback")
    assert output.endswith("KeyError: 'key'\n")
    assert (output.count("ERROR failed"), errors) == (1, "")
