"""The names that the user docs of the latest release show still exist, so a program that follows them still starts."""

import inspect
import pkgutil
from pathlib import Path

import pytest

pytestmark = pytest.mark.consistency

NAMES = Path(__file__).with_name("documented_names.txt").read_text().split()


def exists(name):
    owner, _, member = name.rpartition(".")
    try:
        found = pkgutil.resolve_name(owner)
    except AttributeError:
        return False
    # A class can declare an attribute of its instances by an annotation alone.
    is_declared = inspect.isclass(found) and any(member in inspect.get_annotations(base) for base in found.__mro__)
    return is_declared or hasattr(found, member)


def test_documented_names_are_kept():
    assert len(NAMES) > 1000
    assert [name for name in NAMES if not exists(name)] == []


@pytest.mark.parametrize("name", ["actors.Later", "actors.Later.set", "actors.mq.Message.is_in_hand"])
def test_a_removed_name_is_noticed(name):
    assert not exists(name)
