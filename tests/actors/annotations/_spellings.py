"""The ways to write an annotation, and a way to write a program in each of them.

In the source of a program, `«...»` encloses each annotation. It can use three kinds of names:

- `Item`, a dataclass with the field `day`, whose type Tenure needs.
- Those in `BY_NAME`, which Tenure has to recognize, but need not evaluate.
- `Unneeded`, which Tenure has no reason to look at.
"""

import re
from dataclasses import dataclass
from textwrap import dedent, indent

from tests._subprocess import collect, environment, start

IMPORTS = """
from collections.abc import AsyncIterator
from dataclasses import InitVar, dataclass, field
from datetime import date
from typing import TYPE_CHECKING, Annotated, ClassVar, NamedTuple, TypedDict

import attrs
import trio

from actors import Actor, Call, Inbox, Request, batched, handles, method
"""
ITEM = "@dataclass(frozen=True)\nclass Item:\n    day: date\n"
BY_NAME = ["from collections.abc import Awaitable", "from actors import System", "from lifecycle import ServiceContext"]
OPTIONAL = "\n".join([*BY_NAME, "from MODULE_unneeded import Unneeded"])
EXPORT_LOCALS = """
def __getattr__(name, names=define()):  # The test finds these names in the module, but annotations do not.
    return names[name] if name in names else getattr(object, name)
"""


@dataclass(frozen=True)
class Spelling:
    first_line: str = ""
    item: str = ITEM
    optional: str = OPTIONAL
    annotation: str = "{text}"
    alias: str = ""
    """A statement for each annotation, other than those of `ClassVar`, which is no type."""
    is_in_function: bool = False

    def modules(self, name, source):
        """Return the source of the program `name`, and of the modules that it imports, by their names."""
        aliases = []

        def spell(match):
            text, number = match[1], len(aliases)
            if self.alias and text.startswith("ClassVar"):
                return text
            aliases.append(self.alias.format(text=text, number=number))
            return self.annotation.format(text=text, number=number)

        body = re.sub("«(.*?)»", spell, dedent(source))
        body = "\n".join([self.item, *aliases, body])
        if self.is_in_function:
            body = f"def define():\n{indent(body, '    ')}\n    return locals()\n{EXPORT_LOCALS}"
        program = "\n".join([self.first_line, IMPORTS, self.optional, body]).replace("MODULE", name)
        return {name: program, f"{name}_item": IMPORTS + ITEM, f"{name}_unneeded": "class Unneeded: ...\n"}


SPELLINGS = {
    "deferred": Spelling(),
    "quoted": Spelling(annotation="'{text}'"),
    "future import": Spelling(first_line="from __future__ import annotations"),
    "TYPE_CHECKING": Spelling(optional=f"if TYPE_CHECKING:\n{indent(OPTIONAL, '    ')}"),
    "lazy import": Spelling(item="lazy from MODULE_item import Item", optional=indent(OPTIONAL, "lazy ")),
    "alias": Spelling(
        optional=indent(OPTIONAL, "lazy "), annotation="Alias{number}", alias="type Alias{number} = {text}"
    ),
    "default": Spelling(item="@dataclass(frozen=True)\nclass Item[T = date]:\n    day: T\n"),
    "in a function": Spelling(is_in_function=True),
}


def run(folder, *arguments, **variables):
    """Run Python in `folder`, and return its output."""
    options = {"fork": False} if variables else {}
    status, output, errors = collect(start(*arguments, cwd=folder, env=environment() | variables, **options))
    assert status == 0, errors
    return output
