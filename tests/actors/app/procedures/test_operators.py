"""The manual's workflows and the shop's stay correct when an operator retries, cancels or discards their jobs."""

import json
import re
import shutil
import sys
from types import ModuleType

import pytest

from tests._polling import wait_for
from tests._subprocess import ROOT

from ._deployment import Deployment

PAGE = (ROOT / "docs/howto/workflows.md").read_text()
PROGRAMS = re.findall(r"^```python\n(.*?)^with app.testing", PAGE, re.M | re.S)


def with_effects(program):
    """Let each job record its effect in the file `effects`, or fail while there is a file `broken-NAME`."""
    for old, new in {
        '    return "payment-17"': '    effect("charge")\n    return "payment-17"',
        'raise ValueError("no such address")': 'effect("ship")',
        'print("refunded", payment)': 'effect("refund")',
    }.items():
        assert old in program
        program = program.replace(old, new)
    return program + EFFECT


EFFECT = """
import actors, os

def effect(name):
    if os.path.exists(f"broken-{name}"):
        raise actors.DoNotRetry(name)
    with open("effects", "a") as effects:
        print(name, file=effects)
"""


class Manual:
    """The manual's order workflow."""

    target, shipped, compensated = "shop:app", "ship succeeded", "refund succeeded"
    imports = "from shop import *; ref = app.ref(Order, '1')"
    begin, status = "ref.send_sync(Order.pay(40))", "ref.ask_sync(Order.status())"

    @staticmethod
    def write(folder):
        (folder / "shop.py").write_text(with_effects(PROGRAMS[0]))


class Example:
    """The workflow of `examples/shop`. Only the effects that the manual's has too are recorded."""

    target, shipped, compensated = "shop.app:app", "shipped", "compensated"
    imports = "from shop.app import Order; from shop.workflow import *; order = Order(id='0' * 32, item='tea')"
    imports += "; ref = app.ref(Purchase, str(order.id))"
    begin, status = "ref.ask_sync(Purchase.begin(order))", "ref.ask_sync(Purchase.progress()).status"

    @staticmethod
    def write(folder):
        (folder / "shop.py").unlink()
        path = shutil.copytree(ROOT / "examples/shop", folder / "shop") / "workflow.py"
        confirm = '    return f"{action}-{order.id}"'
        recording = f'    if action not in ("reserve", "release"):\n        effect(action)\n{confirm}'
        path.write_text(path.read_text().replace(confirm, recording) + EFFECT)


class Operator:
    def __init__(self, deployment, workflow):
        self.deployment, self.workflow, self.folder = deployment, workflow, deployment.folder

    def jobs(self, arguments):
        return json.loads(self.deployment.tenure(f"jobs {self.workflow.target} {arguments} --json"))

    def evaluate(self, expression):
        return self.deployment.python("-c", f"{self.workflow.imports}; print({expression})").strip()

    def begin(self, *broken):
        for name in broken:
            (self.folder / f"broken-{name}").touch()
        self.evaluate(self.workflow.begin)

    def fix(self):
        for each in self.folder.glob("broken-*"):
            each.unlink()

    def wait_for_job(self, name, state):
        wait_for(lambda: self.jobs(f"{name} --list {state}")["jobs"], describe=self.deployment.log, poll=0.2)

    def effects_at(self, status):
        """Return the effects, once the workflow has this status and no job is unfinished."""

        def is_done():
            states = {each["state"] for each in self.jobs("--list all")["jobs"]}
            return states <= {"succeeded", "failed", "cancelled"} and self.evaluate(self.workflow.status) == status

        wait_for(lambda: is_done() and is_done(), describe=self.deployment.log, poll=0.2)
        return (self.folder / "effects").read_text().split()


@pytest.fixture(params=[Manual, Example])
def operator(request, url, tmp_path):
    with Deployment(tmp_path, url) as deployment:
        request.param.write(tmp_path)
        deployment.variables |= {"SHOP_CHECK_INTERVAL": "1", "SHOP_REPORT_CRON": "0 0 1 1 *"}
        deployment.tenure(f"migrate {request.param.target}")
        deployment.spawn("tenure", "run", request.param.target)
        yield Operator(deployment, request.param)


@pytest.mark.system
def test_retrying_all_failed_jobs_neither_ships_nor_refunds_a_refunded_order(operator):
    operator.begin("ship")
    assert operator.effects_at(operator.workflow.compensated) == ["charge", "refund"]
    operator.fix()
    assert operator.jobs("--retry all") == {"retried": 1}
    assert operator.effects_at(operator.workflow.compensated) == ["charge", "refund"]


@pytest.mark.system
def test_a_failed_refund_is_made_once_when_all_are_retried(operator):
    operator.begin("ship", "refund")
    operator.wait_for_job("refund", "failed")
    operator.fix()
    assert operator.jobs("--retry all") == {"retried": 2}
    assert operator.effects_at(operator.workflow.compensated) == ["charge", "refund"]


@pytest.mark.system
def test_cancelling_the_shipment_and_then_the_refund_refunds_once(operator):
    operator.jobs("--pause ship")
    operator.jobs("--pause refund")
    operator.begin()
    for name in "ship", "refund":
        operator.wait_for_job(name, "waiting")
        assert operator.jobs(f"{name} --cancel waiting")["cancelled"]
    operator.jobs("--resume")
    assert operator.effects_at(operator.workflow.compensated) == ["charge", "refund"]


@pytest.mark.system
def test_discarding_a_failed_refund_leaves_no_workflow_waiting(operator):
    operator.begin("ship", "refund")
    operator.wait_for_job("refund", "failed")
    operator.fix()
    assert operator.jobs("--discard all") == {"discarded": 2}
    if operator.workflow is Manual:
        assert operator.effects_at("refund failed") == ["charge"]
    else:
        assert operator.effects_at("compensated") == ["charge", "refund"]


@pytest.mark.system
def test_a_job_that_is_retried_before_its_failure_is_delivered_ships_without_a_refund(operator):
    operator.jobs("--pause ship")
    operator.begin("ship")
    operator.wait_for_job("ship", "waiting")
    operator.deployment.stop()
    fail_without_entities(operator)
    operator.fix()
    assert operator.jobs("--retry all") == {"retried": 1}
    operator.deployment.spawn("tenure", "run", operator.workflow.target)
    assert operator.effects_at(operator.workflow.shipped) == ["charge", "ship"]


def fail_without_entities(operator):
    """Fail the waiting `ship` job in a process that delivers no message, like one that is killed right afterward."""
    operator.jobs("--resume")
    module = "shop" if operator.workflow is Manual else "shop.workflow"
    (operator.folder / "alone.py").write_text(
        "from actors.app import App\n"
        "app = App('shop')\n"
        "def ship(order): raise ValueError\n"
        f"ship.__module__ = {module!r}\n"
        "app.job(retries=0)(ship)\n"
    )
    operator.deployment.spawn("tenure", "run", "alone:app")
    operator.wait_for_job("ship", "failed")
    operator.deployment.stop()


@pytest.mark.parametrize("action", ["retry", "fix and retry", "retry and cancel"])
@pytest.mark.parametrize("is_early", [False, True])
def test_the_fan_in_reports_once_after_all_its_jobs_have_ended(action, is_early, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "gallery", gallery := ModuleType("gallery"))
    exec(PROGRAMS[1], vars(gallery))
    resize = gallery.resize
    with gallery.app.testing() as jobs:
        gallery.app.ref(gallery.Album, "a").send_sync(gallery.Album.upload(["a.png", "b.txt"]))
        if is_early:  # A third job ends last.
            monkeypatch.setattr(gallery, "resize", resize.options(delay=60))
            gallery.app.ref(gallery.Album, "a").send_sync(gallery.Album.upload(["c.png"]))
        jobs.run(raises=False)
        [failed] = resize.list_sync(state="failed")
        if action == "fix and retry":
            monkeypatch.setattr(gallery, "FORMATS", (".png", ".txt"))
        assert resize.retry_sync(failed.id)
        if action == "retry and cancel":
            assert resize.cancel_sync(failed.id)
        jobs.run(raises=False)
        assert capsys.readouterr().out == ("" if is_early else "done, 1 failed\n")
        jobs.run(advance=60)
    assert capsys.readouterr().out == (f"done, {int(action == 'retry')} failed\n" if is_early else "")
