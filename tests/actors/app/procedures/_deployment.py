"""Runs `_shop` in real processes, as an operator would."""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from tests._polling import wait_for
from tests._subprocess import TIMEOUT, collect, environment, start

JOBS = dict.fromkeys(
    ["running", "delayed", "retrying", "failed", "cancelled", "undelivered", "dead-letter", "reminder", "result"], 1
) | {"waiting": 5, "locked": 4, "request": 1}
"""The number of first jobs of each workflow."""

BEGIN = "import shop, sys; [shop.app.ref(shop.Workflow, key).ask_sync(shop.Begin()) for key in sys.argv[1:]]"
AWAIT_ENDS = f"""
import json, shop, time
def read():
    return {{key: vars(shop.app.ref(shop.Workflow, key).ask_sync(shop.GetProgress())) for key in {[*JOBS]}}}
deadline = time.monotonic() + 90
while time.monotonic() < deadline:
    if all(len(each["ends"]) - each["ends"].count("failed") > len(each["ids"]) for each in read().values()):
        break
    time.sleep(0.5)
print(json.dumps(read()))
"""


class Deployment(ExitStack):
    """The app in `folder`. `variables` apply to the processes that start later. Leaving its block kills them all."""

    def __init__(self, folder, url, *programs):
        super().__init__()
        self.folder = folder
        path = os.pathsep.join([str(Path(sys.executable).parent), *map(str, programs), os.environ["PATH"]])
        self.variables = {**environment(), "PATH": path, "TENURE_STORE": url}
        self.processes = []
        shutil.copy(Path(__file__).with_name("_shop.py"), folder / "shop.py")

    def shell(self, script, timeout=TIMEOUT):
        """Run a script that must succeed in every command, and return the finished process."""
        command = ["bash", "-eo", "pipefail", "-c", script]
        done = subprocess.run(
            command, cwd=self.folder, env=self.variables, capture_output=True, text=True, timeout=timeout
        )
        assert done.returncode == 0, done.stderr
        return done

    def python(self, *arguments, timeout=TIMEOUT):
        """Run a short program that must succeed, and return its output. It starts much faster than under `shell`."""
        process = start(*arguments, cwd=self.folder, env=self.variables, fork=True, preload=("psycopg",))
        status, output, errors = collect(process, timeout)
        assert status == 0, errors
        return output

    def tenure(self, arguments):
        return self.python("-m", "actors.cli", *arguments.split())

    def spawn(self, *command):
        with (self.folder / "log").open("a") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=self.variables, stdout=log, stderr=log)
        self.enter_context(process)
        self.callback(process.kill)
        self.processes.append(process)
        return process

    def start(self):
        self.spawn("tenure", "run", "shop:app", "--within", "2")

    def stop(self, number=signal.SIGKILL):
        while self.processes:
            process = self.processes.pop()
            process.send_signal(number)
            process.wait(TIMEOUT)

    def log(self):
        return (self.folder / "log").read_text()[-5000:]

    def get_stuck(self):
        """Start all workflows, and wait until each is in the state that its key names."""
        self.start()
        self.spawn("python", "-c", BEGIN, *(key for key in JOBS if key != "request"), "request")
        files = [self.folder / f"reached-{key}" for key in JOBS if key not in ("delayed", "reminder", "dead-letter")]
        wait_for(lambda: all(each.exists() for each in files), describe=self.log)
        wait_for(lambda: "dead-letter" in self.tenure("entities list shop:app --dead-letters"), poll=0.5)

    def cancel(self):
        """Cancel the running job of the workflow `cancelled`."""
        shown = json.loads(self.tenure("entities show shop:app Order cancelled --json"))
        self.tenure(f"jobs shop:app --cancel {shown['state']['ids'][0]}")

    def effects(self):
        return [json.loads(line) for line in (self.folder / "effects").read_text().splitlines()]

    def finish(self):
        """End the outage, repair as the manual says, and check that each workflow finishes once."""
        (self.folder / "open").touch()
        if not self.processes:
            self.start()
        self.tenure("jobs shop:app --retry all")
        self.tenure("entities redrive shop:app")
        (self.folder / "await_ends.py").write_text(AWAIT_ENDS)
        found = json.loads(self.python("await_ends.py", timeout=3 * TIMEOUT))
        ends = {key: ["succeeded"] * (count + 1) for key, count in JOBS.items()}
        ends |= {"failed": ["failed", "succeeded", "succeeded"], "cancelled": ["cancelled", "succeeded"]}
        assert {key: each["ends"] for key, each in found.items()} == ends, self.log()
        assert {each["begins"] for each in found.values()} == {1}
        effects = self.effects()
        steps = {key: [step for its_key, step, _ in effects if its_key == key] for key in JOBS}
        steps["waiting"][:-1] = sorted(steps["waiting"][:-1])  # Only a lock key keeps the order through a crash.
        assert steps == {key: [*range(count), "finish"] for key, count in JOBS.items()} | {"cancelled": ["finish"]}
        assert min(lateness for _, _, lateness in effects) > -0.1
