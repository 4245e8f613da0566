"""Each standard name is the same object as its released name, and the manual and the examples use only the former."""

from __future__ import annotations

import importlib
import pickle
import re

import pytest

from actors.mq import Message
from tools.conformance import ROOT

pytestmark = pytest.mark.consistency

ALIASES = [
    ("actors", "Later", "DeferredReply"),
    ("actors", "NotInHand", "NotCurrentMessage"),
    ("actors", "WrongSpecimen", "ActorTypeMismatch"),
    ("actors.mq", "DeliveryOver", "DeliveryEnded"),
    ("actors.mq", "Fate", "DeadLetterInfo"),
    ("actors.mq", "KvClient", "ChannelClient"),
    ("actors.mq", "Tally", "MessageCounts"),
    ("actors.mq", "open_kv_client", "open_channels"),
    ("actors.node", "ClusterKeeper", "ClusterActor"),
    ("actors.node", "NodeKeeper", "NodeActor"),
    ("actors.node", "NotPortable", "NotSerializable"),
    ("transport", "HttpAnswer", "HttpResponse"),
    ("transport", "HttpSurface", "HttpServer"),
]


@pytest.mark.parametrize(("package", "released", "standard"), ALIASES)
def test_alias_is_the_released_object(package, released, standard):
    module = importlib.import_module(package)
    value = getattr(module, standard)
    assert value is getattr(module, released)
    assert pickle.loads(pickle.dumps(value)) is value
    if isinstance(value, type):
        assert value.__name__ == released  # it appears in wire names, actor paths and metric labels


def test_message_has_both_names_for_being_in_flight():
    assert Message.is_in_flight is Message.is_in_hand


def test_manual_and_examples_use_the_standard_names():
    # "Later" is also a word, and a program may have a `Tally` of its own.
    names = {released for _, released, _ in ALIASES} - {"Later", "Tally"} | {"is_in_hand"}
    pattern = re.compile(rf"\b(?:{'|'.join(names)})\b|`(?:Later|Tally)\b|\bLater\[")
    files = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.py")]
    found = {str(file.relative_to(ROOT)): pattern.findall(file.read_text()) for file in files}
    found.pop("docs/reference/names.md", None)  # it has the table of both names
    found["docs/operations/index.md"] = [  # Readers search this page for the name that a traceback shows.
        word for word in found["docs/operations/index.md"] if word != "NotPortable"
    ]
    assert {name: words for name, words in found.items() if words} == {}
