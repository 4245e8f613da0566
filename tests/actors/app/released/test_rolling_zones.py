"""A datetime keeps its zone and its fold in every place that one release writes and the other reads."""

import pytest

from tests._polling import wait_for
from tests._releases import RELEASES, extract_release

from . import _zones_process
from ._deployment import Deployment, values

pytestmark = pytest.mark.system

PLACES = {"plain_job", "model_job", "reminder", "channel", "state", "file"}


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize(("writer", "reader"), [("old", "new"), ("new", "old")])
def test_releases_read_each_others_zoned_datetimes(url, tmp_path, release, writer, reader):
    path = str(tmp_path / "visits")
    with Deployment(url, extract_release(release, tmp_path / "release"), _zones_process) as deployment:
        deployment.stop(deployment.spawn(writer, path, "write"))
        process = deployment.spawn(reader, path, "serve")
        wait_for(lambda: dict(values("got", process)).keys() == PLACES)
        deployment.stop(process)
        assert {at for _, at in values("got", process)} == {repr(_zones_process.AT)}
