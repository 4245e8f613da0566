"""Run the blocks of the how-to guides that need a process manager or system directories, with those replaced."""

import configparser
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path

import greenstalk
import httpx2
import pytest
import time_machine
import yaml

from actors import Backoff, DoNotRetry
from actors.app import App
from tests._missing import skip_or_fail
from tests._ports import free_port
from tests._subprocess import TIMEOUT, environment
from tests.examples.programs import is_listening, until
from tests.project.tutorial_runner import PORTS, follow, marked_blocks, write_files
from tools.conformance import ROOT

pytestmark = pytest.mark.system

PROGRAMS = Path(sys.executable).parent


@contextmanager
def running(command, folder, variables=(), **options):
    """Run a command, with this environment's programs on its path, until the end of the block."""
    env = {**environment(), "PATH": f"{PROGRAMS}:{os.environ['PATH']}", **dict(variables)}
    with subprocess.Popen(command, cwd=folder, env=env, process_group=0, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def unit(text, folder):
    """Parse a systemd unit, with its programs in this environment and its state in `folder`."""
    parser = configparser.ConfigParser()
    parser.read_string(text.replace("/opt/theater/.venv/bin", str(PROGRAMS)).replace("/var/lib", str(folder)))
    (folder / parser["Service"]["StateDirectory"]).mkdir()
    return parser


def test_the_pod_answers_its_probes_and_stops_on_sigterm(tmp_path):
    (block,) = marked_blocks("test_the_pod_answers_its_probes_and_stops_on_sigterm")
    port = free_port()
    pod = yaml.safe_load(block.replace("0.0.0.0", "127.0.0.1").replace("9100", str(port)))
    (container,) = pod["containers"]
    command = container["command"]
    assert command[:2] == ["tini", "--"]
    if shutil.which("tini") is None:
        skip_or_fail("there is no tini: apt install tini")
    assert pod["terminationGracePeriodSeconds"] > float(command[command.index("--within") + 1])
    write_files(ROOT / "docs/operations/deployment.md", tmp_path)
    with running(command, tmp_path) as process:
        until(lambda: is_listening(port), process)
        for probe in ("readinessProbe", "livenessProbe"):
            url = "http://127.0.0.1:{port}{path}".format(**container[probe]["httpGet"])
            until(lambda url=url: httpx2.get(url, timeout=TIMEOUT).is_success, process)
        process.terminate()
        assert process.wait(TIMEOUT) == 0


def test_the_systemd_service_starts_and_stops_on_sigterm(tmp_path):
    (block,) = marked_blocks("test_the_systemd_service_starts_and_stops_on_sigterm")
    service = unit(block, tmp_path)["Service"]
    variables = dict(each.split("=", 1) for each in service["Environment"].split())
    write_files(ROOT / "docs/tutorial/4-web-service.md", tmp_path)
    enqueue = ["python", "-c", "import shows; shows.send_ticket.enqueue_sync('hamlet', 'Ada')"]
    with running(enqueue, tmp_path, variables) as process:
        assert process.wait(TIMEOUT) == 0
    with running(shlex.split(service["ExecStart"]), tmp_path, variables, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"sent Ada a ticket for hamlet\n"
        process.terminate()
        assert process.wait(TIMEOUT) == 0
    assert (tmp_path / "theater/theater.db").exists()


def test_the_tube_server_accepts_the_socket_of_its_systemd_unit(tmp_path):
    (block,) = marked_blocks("test_the_tube_server_accepts_the_socket_of_its_systemd_unit")
    units = unit(block, tmp_path)
    with socket.create_server((units["Socket"]["ListenStream"].partition(":")[0], 0)) as listener:
        # The address keeps a server that ignores the socket on loopback.
        start = f"{units['Service']['ExecStart']} -l 127.0.0.1 -p {free_port()}"
        script = f"LISTEN_FDS=1 LISTEN_PID=$$ exec {start} 3<&{listener.fileno()}"
        with (
            greenstalk.Client(listener.getsockname()) as client,  # connects before the server has started
            running(["bash", "-c", script], tmp_path, pass_fds=[listener.fileno()]),
        ):
            assert client.put("hello") == 1


def test_the_beanstalkd_guide_imports_and_serves_a_binlog(tmp_path):
    (block,) = marked_blocks("test_the_beanstalkd_guide_imports_and_serves_a_binlog")
    assert shutil.which("beanstalkd"), "beanstalkd was not found on PATH: apt install beanstalkd"
    old, new = free_port(), free_port()
    (tmp_path / "beanstalkd").mkdir()
    with running(["beanstalkd", "-l", "127.0.0.1", "-p", str(old), "-b", "beanstalkd"], tmp_path) as process:
        until(lambda: is_listening(old), process)
        with greenstalk.Client(("127.0.0.1", old)) as client:
            job_id = client.put("hello")
    script = block.replace("/var/lib", str(tmp_path)).replace("11300", str(new))
    with running(["bash", "-ec", script], tmp_path) as process:
        until(lambda: is_listening(new), process)
        with greenstalk.Client(("127.0.0.1", new)) as client:
            job = client.reserve(timeout=0)
    assert (job.id, job.body) == (job_id, "hello")


def test_the_readme_of_the_shop_prints_the_documented_output(tmp_path):
    shutil.copytree(ROOT / "examples/shop", tmp_path / "examples/shop")
    ports = {port: str(free_port()) for port in PORTS}
    follow(tmp_path / "examples/shop/README.md", tmp_path, ports, PROGRAMS, ends=False)


def test_the_celery_recipe_expires_calls_and_retries_only_some_errors() -> None:
    (recipe,) = marked_blocks("test_the_celery_recipe_expires_calls_and_retries_only_some_errors")
    app = App("shop", "embedded:")
    exec(recipe, {"app": app})

    @app.job(backoff=Backoff(60, max=60))
    def fail(is_temporary: bool) -> None:
        raise ConnectionError if is_temporary else KeyError

    with app.testing() as jobs:
        temporary, permanent = fail.enqueue_sync(True), fail.enqueue_sync(False)
        jobs.run(raises=False)
        assert (fail.get_sync(temporary).state, fail.get_sync(permanent).state) == ("retrying", "failed")
        with time_machine.travel(timedelta(hours=2)), pytest.raises(DoNotRetry, match="expired"):
            jobs.run(advance=7200)
        assert fail.get_sync(temporary).state == "failed"
