"""Run a real ASGI server in a subprocess, and generate load."""

import contextlib
import itertools
import os
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import attrs
import httpx2

from tests._polling import wait_for
from tools.conformance import ROOT

SERVERS = {
    "uvicorn": "uvicorn --port 0 --no-access-log --loop asyncio --http h11 --ws wsproto",
    "uvloop": "uvicorn --port 0 --no-access-log --loop uvloop",
    "workers": "uvicorn --port 0 --no-access-log --workers 2 --timeout-worker-healthcheck 60",
    "hypercorn-trio": "hypercorn --bind 127.0.0.1:0 --worker-class trio",
    "gunicorn": "gunicorn --preload --no-control-socket --bind 127.0.0.1:0 -w 2 -k uvicorn_worker.UvicornWorker",
}


@attrs.define
class Server:
    process: subprocess.Popen
    log: object
    client: httpx2.Client

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)


@contextlib.contextmanager
def serving(kind, app, directory, *, python=sys.executable, cwd=ROOT, prefix=(), options=(), **variables):
    path = directory / "server.log"
    command = [*prefix, python, "-m", *SERVERS[kind].split(), *options, app]
    env = {**os.environ, "PYTHONPATH": "", **variables}
    with (
        path.open("w") as log,
        subprocess.Popen(command, cwd=cwd, env=env, stdout=log, stderr=log, start_new_session=True) as process,
        httpx2.Client(timeout=30, trust_env=False) as client,
    ):
        server = Server(process, path.read_text, client)

        def url():
            assert process.poll() is None, server.log()
            if kind in ("workers", "gunicorn") and server.log().count("startup complete") < 2:
                return None
            return re.search(r"(?:unning on|Listening at:) (http://\S+) ", server.log())

        try:
            client.base_url = wait_for(url)[1]
            yield server
        finally:
            server.kill()
            print(server.log()[-5000:])


@contextlib.contextmanager
def load(request):
    """Call `request(number)` from eight threads until the server is gone. Yields the list of accepted numbers."""
    accepted, numbers, finished = [], itertools.count(), False

    def send():
        with contextlib.suppress(httpx2.TransportError):
            while not finished:
                number = next(numbers)
                request(number).raise_for_status()
                accepted.append(number)

    with ThreadPoolExecutor(8) as pool:
        senders = [pool.submit(send) for _ in range(8)]
        try:
            yield accepted
        finally:
            finished = True
    for sender in senders:
        sender.result()
