"""Jobs with `process=True` under the programs that run an app, and their signals and deploys."""

import os
import shutil
import signal
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests._polling import wait_for
from tests._ports import free_port
from tests._subprocess import ROOT, Child, environment
from tests.actors.app._support import is_alive, notes
from tests.actors.node._pickled_actors import child_pids
from tests.project._recipes import program_with

pytestmark = pytest.mark.system

JOBS = """
from actors.app import App

app = App("shop", "sqlite:app.db")

def note(*words):
    with open("notes", "a") as file:
        print(*words, file=file)
"""
WORK = """
import logging, os

@app.job(process=True, retries=0)
def work() -> None:
    logging.getLogger("shop").warning("working")
    note(os.environ.get("HOOKED"), os.getppid())
"""
HOOK = """
import os

@app.around_attempt
def hook(job):
    os.environ["HOOKED"] = "hooked"
    yield
"""
RUN = """
import trio

async def main():
    async with app.open():
        await work.enqueue()
        while not os.path.exists("notes"):
            await trio.sleep(0.05)
"""
GUARDED = RUN + 'if __name__ == "__main__":\n    trio.run(main)\n'
IMPORTS = "import os\nfrom shop.jobs import app\nfrom shop.tasks import work\nimport shop.hooks\n"
DJANGO = """
import django
from django.conf import settings

settings.configure(INSTALLED_APPS=["django.contrib.contenttypes"])
django.setup()
from django.contrib.contenttypes.models import ContentType
"""
FILES = {
    "shop/__init__.py": "",
    "shop/jobs.py": JOBS,
    "shop/tasks.py": "from .jobs import app, note\n" + WORK,
    "shop/hooks.py": "from .jobs import app\n" + HOOK,
    "shop/web.py": IMPORTS + "from fastapi import FastAPI\napi = FastAPI(lifespan=app.lifespan)\n",
    "shop/site.py": DJANGO + IMPORTS,
    "shop/__main__.py": "from .jobs import app, note\n" + WORK + HOOK + GUARDED,
    "script.py": JOBS + WORK + HOOK + GUARDED,
    "factory.py": "def build():\n"
    + "".join(f"    {line}\n" for line in (JOBS + WORK + HOOK).splitlines())
    + "    return app, work\n",
    "built.py": "import os, factory\napp, work = factory.build()\n" + GUARDED,
    "unguarded.py": IMPORTS + RUN + "trio.run(main)\n",
    "invalid.py": JOBS + WORK + RUN + "trio.run(main)\n",
}


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("shop").mkdir()
    for name, text in FILES.items():
        Path(name).write_text(text)
    shutil.copy(Path(__file__).with_name("process_jobs.py"), "jobs.py")


def python(*arguments, **variables):
    env = environment() | {"PYTHONPATH": str(ROOT), "PYTHONDONTWRITEBYTECODE": "1", "TENURE_STORE": "sqlite:app.db"}
    return Child("-W", "default", *arguments, cwd=Path.cwd(), env=env | variables, start_new_session=True)


@contextmanager
def worker(target="jobs:app", **variables):
    with python("-m", "actors.cli", "run", target, **variables) as process:
        yield process


def waiting_jobs():
    with python("-m", "actors.cli", "jobs", "shop.old:app", "--list", "waiting", "--json") as process:
        return process.finish()[1]


def enqueue(module, call):
    with python("-c", f"import {module}; {module}.{call}") as process:
        assert process.finish()[0] == 0


@pytest.mark.parametrize("command", ["script.py", "-m script", "-m shop", "built.py", "unguarded.py"])
def test_a_child_finds_the_app_of_a_script(command):
    with python(*command.split()) as script:
        status, _, errors = script.finish()
    assert (status, errors) == (0, "working\n")
    assert notes() == [["hooked", str(script.process.pid)]]


def test_a_script_formats_a_traceback_without_a_warning_while_a_child_imports_it():
    optional = "import traceback\ntry:\n    import not_installed\nexcept ImportError:\n    traceback.format_exc()\n"
    Path("script.py").write_text(optional + FILES["script.py"])
    with python("script.py") as script:
        status, _, errors = script.finish()
    assert (status, errors) == (0, "working\n")


def test_a_script_that_a_child_cannot_import_fails_with_advice():
    with python("invalid.py") as script:
        status, _, errors = script.finish()
    assert status == 1
    assert 'must run the app under `if __name__ == "__main__":`' in errors


@pytest.mark.parametrize(
    "command",
    [
        "actors.cli run shop.site:app",
        "uvicorn shop.web:api --host 127.0.0.1 --port PORT",
        "uvicorn shop.web:api --host 127.0.0.1 --port PORT --workers 2",
        "gunicorn shop.web:api -k uvicorn_worker.UvicornWorker -b 127.0.0.1:PORT --preload",
    ],
)
def test_a_child_finds_the_jobs_and_hooks_of_other_modules_under_a_server(command):
    enqueue("shop.tasks", "work.enqueue_sync()")
    with python("-m", *command.replace("PORT", str(free_port())).split(), HOME=str(Path.cwd())) as server:
        try:
            wait_for(notes)
        finally:
            server.signal(signal.SIGTERM)
        assert server.finish()[2].count("working") == 1
    assert notes()[0][0] == "hooked"


def test_children_and_their_programs_end_with_a_killed_worker():
    enqueue("jobs", "wait.enqueue_sync('gil')")
    with worker() as process:
        wait_for(notes)
        process.signal(signal.SIGKILL)
        wait_for(lambda: not any(map(is_alive, notes()[0])))


def test_without_setsig_a_shell_ends_the_child_with_its_worker_and_holds_none_of_its_sockets():
    Path("site").mkdir()
    Path("site/sitecustomize.py").write_text("import fcntl; vars(fcntl).pop('F_SETSIG', None)")  # as on macOS
    enqueue("jobs", "wait.enqueue_sync('gil')")
    with worker(PYTHONPATH=f"{Path('site').resolve()}:{ROOT}") as process:
        wait_for(notes)
        child = int(notes()[0][0])
        (shell,) = (pid for pid in child_pids(child) if b"read line" in Path(f"/proc/{pid}/cmdline").read_bytes())
        assert sorted(os.listdir(f"/proc/{shell}/fd")) == ["0", "1", "2"]
        os.kill(shell, signal.SIGTERM)  # A service manager signals every process.
        process.signal(signal.SIGKILL)
        wait_for(lambda: not any(map(is_alive, notes()[0])))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_to_every_process_lets_the_job_finish(number):
    enqueue("jobs", "wait.enqueue_sync()")
    with worker() as process:
        wait_for(notes)
        os.killpg(process.process.pid, number)
        os.killpg(int(notes()[0][0]), number)
        time.sleep(0.5)
        Path("go").touch()
        process.finish()
    assert notes()[1:] == [["done", "1"]]


@pytest.mark.parametrize("how", ["program", "gil"])
def test_a_job_that_the_shutdown_cuts_short_uses_no_attempt(how):
    """Either the signal ends the program that it waits for, or it outlasts the deadline."""
    enqueue("jobs", f"wait.enqueue_sync({how!r})")
    with worker(WITHIN="2") as process:
        wait_for(notes)
        os.killpg(int(notes()[0][0]), signal.SIGTERM)
        process.signal(signal.SIGTERM)
        process.finish()
    assert not is_alive(notes()[0][0])
    with worker():
        wait_for(lambda: len(notes()) > 1)  # It has no retries.


@pytest.mark.parametrize(
    ("code", "warning"),
    [
        ("raise ImportError('half a deploy')", "raised ImportError: half a deploy"),
        ("", "code on disk lacks that job"),
        ("@app.job\nasync def work(): ...", "code on disk lacks that job with process=True"),
        ("@app.job\ndef work(): app.system", "code on disk lacks that job with process=True"),
        ("@app.job(process=True, retries=1)\ndef work(): 1 / 0", "code on disk lacks its retries, timeout or"),
        ("@app.job(process=True, retries=0, timeout=9)\ndef work(): 1 / 0", "code on disk lacks its retries, timeout"),
    ],
)
def test_code_that_a_deploy_has_replaced_uses_no_attempt(code, warning):
    Path("shop/jobs.py").write_text(JOBS.replace('.db")', '.db", recycle_after=1)'))
    with worker("shop.tasks:app") as process:
        enqueue("shop.tasks", "work.enqueue_sync()")
        wait_for(notes)
        Path("shop/tasks.py").write_text(f"from .jobs import app\n{code}")
        Path("shop/old.py").write_text(JOBS + WORK)
        for _ in range(2):  # The spare may still have the old code.
            enqueue("shop.old", "work.enqueue_sync()")
        wait_for(lambda: warning in "".join(process.errors))
        if "on disk" in warning:
            wait_for(lambda: "newer_code" in waiting_jobs())
        process.signal(signal.SIGTERM)
        process.finish()
    Path("shop/tasks.py").write_text(FILES["shop/tasks.py"])
    with worker("shop.tasks:app"):
        wait_for(lambda: len(notes()) == 3)


def test_options_that_differ_in_a_child_without_a_deploy_hold_up_no_job():
    Path("varied.py").write_text(JOBS + WORK.replace("retries=0", "timeout=1000 + os.getpid()"))
    enqueue("varied", "work.enqueue_sync()")
    with worker("varied:app"):
        wait_for(notes)


def test_a_child_has_the_interpreter_options_and_the_module_name_of_its_worker():
    """joblib sends a function of `__main__` by value, and one of any other module by its name."""
    work = """
import logging, os, sys

log = logging.getLogger(__name__)

class Model:
    def fit(self): ...

@app.job(process=True, retries=0)
def work() -> None:
    note(__debug__, sys.get_int_max_str_digits(), *sys.warnoptions, Model.__module__, Model.fit.__module__, log.name)
"""
    Path("options.py").write_text(JOBS + work + GUARDED)
    with python("-O", "-X", "int_max_str_digits=700", "options.py") as script:
        assert script.finish() == (0, "", "")
    assert notes() == [["False", "700", "error", "default", *["__main__"] * 3]]


def test_a_hook_that_kills_its_child_does_not_kill_the_worker():
    Path("deadly.py").write_text(JOBS + WORK + HOOK.replace('os.environ["HOOKED"] = "hooked"', "os._exit(3)"))
    enqueue("deadly", "work.enqueue_sync()")
    with worker("deadly:app") as process:
        wait_for(lambda: "kept as a failed job" in "".join(process.errors))
        process.signal(signal.SIGTERM)
        assert process.finish()[0] == 0


TELEMETRY = """
import sentry_sdk, sentry_sdk.transport
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider, export

class Exporter(export.SpanExporter):
    def export(self, spans):
        for span in spans:
            note("span", span.kind.name, span.context.trace_id)

class Transport(sentry_sdk.transport.Transport):
    buffered = []

    def capture_envelope(self, envelope):
        self.buffered += filter(None, [envelope.get_event()])

    def flush(self, *args, **kwargs):
        while self.buffered:
            note("event", self.buffered.pop()["message"])

provider = TracerProvider()
provider.add_span_processor(export.BatchSpanProcessor(Exporter(), schedule_delay_millis=600_000))
trace.set_tracer_provider(provider)
sentry_sdk.init(transport=Transport(), auto_enabling_integrations=False)

@app.job(process=True)
def work() -> None:
    sentry_sdk.capture_message("hello")
    note("ran")
"""
REPORTING = """
import os, signal, time
from sentry_sdk.integrations.logging import LoggingIntegration
from actors import DoNotRetry

class Unbuffered(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            note("event", event["exception"]["values"][-1]["type"] if "exception" in event else "log")

def init(**options):
    logs = [LoggingIntegration(event_level=40)] if os.environ.get("LOGS") else []
    sentry_sdk.init(transport=Unbuffered(), auto_enabling_integrations=False, integrations=logs, **options)

RECIPE

def fail(how: str) -> None:
    note("start", how)
    if how == "generator":
        return (each for each in ())
    if how == "exit late":
        while not os.path.exists("go"):
            time.sleep(0.02)
    if how.startswith("exit"):
        os._exit(3)
    if how == "deaf":
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if how in ("sleep", "deaf"):
        time.sleep(600)
    raise {"retry": Retry, "raise": KeyError, "sys.exit": SystemExit, "permanent": DoNotRetry}[how]

child = app.job(name="child", process=True, retries=0)(fail)
limited = app.job(name="limited", process=True, retries=0, timeout=1)(fail)
thread = app.job(name="thread", retries=0)(fail)
"""


def test_buffered_spans_and_sentry_events_are_sent_when_the_worker_stops():
    Path("traced.py").write_text(JOBS + TELEMETRY)
    enqueue("traced", "provider.get_tracer('web').start_as_current_span('GET')(traced.work.enqueue_sync)()")
    with worker("traced:app") as process:
        wait_for(lambda: ["ran"] in notes())
        process.signal(signal.SIGTERM)
        process.finish()
    traces = {each[1]: each[2] for each in notes() if each[0] == "span"}
    assert traces["CONSUMER"] == traces["PRODUCER"]
    assert ["event", "hello"] in notes()


@pytest.fixture(params=["", "1"], ids=["default", "LoggingIntegration"])
def reported(request, monkeypatch):
    """Write the module `reported` with the manual's recipe, and return a function that lists Sentry's events."""
    monkeypatch.setenv("LOGS", request.param)
    recipe = program_with("def skip_logged_failures(").replace("sentry_sdk.init(", "init(")
    telemetry = TELEMETRY.replace("Batch", "Simple").replace(", schedule_delay_millis=600_000", "")  # Children die.
    Path("reported.py").write_text(JOBS + telemetry + REPORTING.replace("RECIPE", recipe))
    return lambda: sorted(each[1] for each in notes() if each[0] == "event")


def test_the_hook_of_the_manual_reports_each_failure_once_and_a_death_has_a_span(reported):
    errors = {"raise": "KeyError", "retry": "Retry", "sys.exit": "SystemExit", "permanent": "DoNotRetry"}
    calls = {(job, how): error for job in ("child", "thread") for how, error in errors.items()}
    calls |= {("child", "exit"): "ChildProcessError", ("thread", "generator"): "TypeError"}
    calls |= {("limited", "sleep"): "TimeoutError", ("limited", "deaf"): "TimeoutError"}
    enqueue("reported", f"app.enqueue_many_sync([getattr(reported, job).prepare(how) for job, how in {[*calls]}])")
    with worker("reported:app") as process:
        wait_for(lambda: "".join(process.errors).count("kept as a failed job") == len(calls))
        process.signal(signal.SIGTERM)
        process.finish()
    assert reported() == sorted(calls.values())
    # The span of the call that has returned a generator had ended before that failed.
    assert [each[1] for each in notes() if each[0] == "span"] == ["CONSUMER"] * (len(calls) + 1)


def test_the_hook_of_the_manual_reports_a_job_that_kills_its_workers_once(reported):
    enqueue("reported", "thread.enqueue_sync('exit')")
    for _ in range(3):
        with worker("reported:app", TENURE_JOBS="thread") as process:
            assert process.finish()[0] == 3
    with worker("reported:app", TENURE_JOBS="thread") as process:
        wait_for(lambda: "is now a failed job" in "".join(process.errors))
        process.signal(signal.SIGTERM)
        process.finish()
    assert reported() == ["RuntimeError"]


def test_the_hook_of_the_manual_reports_a_death_late_in_a_shutdown_once(reported):
    enqueue("reported", "child.enqueue_sync('exit late')")
    with worker("reported:app") as process:
        wait_for(notes)
        process.signal(signal.SIGTERM)
        wait_for(lambda: "shutdown requested" in "".join(process.errors))
        time.sleep(5.5)
        Path("go").touch()
        assert "kept as a failed job" in process.finish()[2]
    assert reported() == ["ChildProcessError"]
