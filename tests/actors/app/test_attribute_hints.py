"""The methods of other task queues give a hint, and are otherwise absent from a job."""

import copy
from unittest import mock

import pytest

from actors.app import App, Job

HINTS = {
    "delay": r"job\.enqueue_sync\(.*await job\.enqueue\(",
    "send": r"job\.enqueue_sync\(",
    "defer": r"job\.enqueue_sync\(",
    "apply": r"call it: job\(",
    "apply_async": r"job\.options\(delay=.*enqueue_sync",
    "schedule": r"job\.options\(delay=.*enqueue_sync",
    "s": r"job\.prepare\(",
    "si": r"job\.prepare\(",
}


@pytest.fixture
def job():
    return App("shop", "embedded:").job(name="double")(lambda number: 2 * number)


@pytest.mark.parametrize(("name", "hint"), HINTS.items())
def test_the_error_names_the_replacement(job, name, hint):
    for each in (job, job.options(delay=1)):
        with pytest.raises(AttributeError, match=f"no attribute '{name}'.*{hint}"):
            getattr(each, name)


@pytest.mark.parametrize("name", HINTS)
def test_the_attribute_is_absent(job, name):
    assert not any(hasattr(each, name) for each in (job, Job, mock.create_autospec(job)))
    assert name not in dir(job)
    with pytest.raises(AttributeError, match="does not have the attribute"), mock.patch.object(job, name):
        pass


@pytest.mark.parametrize("name", HINTS)
def test_an_application_can_add_the_attribute(job, name):
    for target in (job, Job):
        with mock.patch.object(target, name, create=True) as added:
            assert getattr(job, name) is added
        assert not hasattr(job, name)


def test_other_attributes_get_the_usual_error(job):
    with pytest.raises(AttributeError, match=r"^'Job' object has no attribute 'enqeue'$") as caught:
        job.enqeue  # noqa: B018
    assert (caught.value.name, caught.value.obj) == ("enqeue", job)  # for Python's "Did you mean"


def test_a_job_can_be_copied(job):
    assert copy.copy(job)(2) == 4
