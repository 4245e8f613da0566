"""The members of a channel go from a release to this version and back, one at a time."""

import pytest

from tests._polling import wait_for
from tests._releases import RELEASES, extract_release

from . import _channel_process
from ._deployment import Deployment, values

pytestmark = pytest.mark.system

BATCH = 100


@pytest.mark.parametrize("release", RELEASES)
def test_each_accepted_message_is_delivered_once(url, tmp_path, release):
    with Deployment(url, extract_release(release, tmp_path / "release"), _channel_process) as deployment:
        members, count = [deployment.start("old")], 0
        for version in "old", "new", "new", "old", "old":
            members.append(deployment.start(version))
            for member in members:
                deployment.enqueue(member, count, count + BATCH)
                count += BATCH
            wait_for(lambda: values("number", members[-1]))
            deployment.stop(members.pop(0))
        deployment.wait_for(range(count))
        deployment.stop(members.pop())
        deployment.assert_ran_once(range(count))
