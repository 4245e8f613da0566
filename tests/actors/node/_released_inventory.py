"""Print the wire names of the Tenure version on the module search path, as JSON.

tests/formats/wire-names-1 is the output for version 0.1.0. Keep this file compatible with that version.
"""

from __future__ import annotations

import dataclasses
import importlib
import json
import pkgutil

import attrs

import actors
from actors.node import Node, NodeSettings


def definitions():
    """Return the classes that the `actors` package defines."""
    names = [found.name for found in pkgutil.walk_packages(actors.__path__, "actors.")]
    modules = [importlib.import_module(name) for name in names if not name.endswith("__main__")]
    return [
        value
        for module in modules
        for value in vars(module).values()
        if isinstance(value, type) and is_defined_in(value, module.__name__)
    ]


def is_defined_in(cls, module):
    # The `__module__` of a public error is the package that exports it.
    is_error = issubclass(cls, BaseException) and module.endswith("._errors")
    return cls.__module__ == module or (is_error and cls.__module__ == module.removesuffix("._errors"))


def field_names(cls):
    return [field.name for field in (attrs.fields(cls) if attrs.has(cls) else dataclasses.fields(cls))]


def inventory(name_of):
    """Describe actors, serializable messages and errors. `name_of` returns the wire name of a class."""
    classes, node = definitions(), Node(NodeSettings("inventory"))
    actor_types = {}
    for cls in classes:
        if issubclass(cls, actors.Actor):
            try:
                actor_types[name_of(cls)] = node.group(name_of(cls), cls).specimen
            except NameError:  # Version 0.1.0 cannot export an actor whose reply type is undefined at run time.
                continue
    messages = {name_of(cls): field_names(cls) for cls in classes if cls in node.messages}
    assert set(messages) == set(node.messages)
    errors = {cls.__name__: field_names(cls) for cls in classes if cls.__name__ in ERRORS}
    # A proxy is never named on the wire: it is exported as the actor type that it represents.
    actor_types = {name: short for name, short in actor_types.items() if not name.endswith("StandIn")}
    return {"actors": actor_types, "messages": messages, "errors": errors}


ERRORS = {
    "ActorCrashed", "ActorStopped", "MailboxFull", "MessageDropped", "MessageRefused", "NameInvalid", "NameTaken",
    "NoReply", "NotABody", "NotExported", "NotGranted", "StartFailed", "StashFull", "SystemStopped", "WrongSpecimen",
}  # fmt: skip
"""The errors that a peer raises as the same class. All others arrive as `RemoteFailure`."""

if __name__ == "__main__":
    print(json.dumps(inventory(lambda cls: f"{cls.__module__}.{cls.__qualname__}"), indent=1, sort_keys=True))
