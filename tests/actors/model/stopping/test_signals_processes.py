"""At a signal, actors in child processes finish their backlogs, and exchange last messages with the parent's."""

import os
import signal

import pytest

from ._signals import healthy_output, output_after, service

pytestmark = pytest.mark.system

PIPELINE = """
from actors.node import in_process

class Cruncher(Buffer):
    @method
    async def add(self, row: int) -> None:
        while not self.context.stopping:
            await trio.sleep(0.02)
        self.rows.append(row)

async def main(system):
    writer = await system.spawn(in_process(Writer) if "writer" in sys.argv else Writer)
    cruncher = await system.spawn(in_process(Cruncher) if "cruncher" in sys.argv else Cruncher, writer)
    for row in range(4):
        await cruncher.send(Cruncher.add(row))
    say("ready")
    await system.wait_stopped()
"""


@pytest.mark.parametrize("children", [["cruncher"], ["writer"], ["cruncher", "writer"]], ids="-".join)
def test_backlog_passes_through_a_hook_between_processes(tmp_path, children):
    with service(tmp_path, PIPELINE, *children) as process:
        process.expect("ready")
        assert output_after(process) == ["saved 0 1 2 3"]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=lambda number: number.name)
def test_signal_to_the_process_group_loses_nothing(tmp_path, number):
    with service(tmp_path, PIPELINE, "cruncher", start_new_session=True) as process:
        process.expect("ready")
        os.killpg(process.process.pid, number)
        assert healthy_output(process) == ["saved 0 1 2 3"]
