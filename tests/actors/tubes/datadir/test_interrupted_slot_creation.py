"""A slot directory that a killed server created is made durable before the data directory counts as initialized."""

from pathlib import Path

import pytest

from actors.testing import FailingFiles, PowerCut
from actors.tubes._datadir._directory import open_directory
from actors.tubes._errors import DirectoryFailed


def start(files):
    with open_directory(files, Path("/data"), 1) as directory:
        return directory.topology.cluster


def test_slot_directory_without_an_fsync_survives_a_later_power_loss():
    trial, cut = FailingFiles(PowerCut().layer(), 1000), PowerCut(block=1 << 20)
    start(trial)
    created = next(call.number for call in trial.calls if call.operation == "make_directory" and call.path.name == "0")
    with pytest.raises(DirectoryFailed):
        start(FailingFiles(cut.layer(), created + 1, times=None))
    cut.kill()
    cluster = start(cut.layer())
    cut.acknowledge(cluster)
    assert {start(state.layer()) for state in cut.states() if state.acknowledged} == {cluster}
