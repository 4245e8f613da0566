"""Decide which reference entry, if any, a piece of inline code stands for.

A wrong link misleads more than a missing one, so code is linked only if it can mean exactly one entry:

* It is a qualified name (`actors.aio.ask` or `aio.ask`), an exported name (`MailboxFull`), a member of an exported
  class (`System.spawn`), or a member of a variable in `VARIABLES` (`system.spawn`). It may be awaited, be written as a
  decorator, or be followed by simple arguments in parentheses or brackets.
* No other object of Tenure has that name, and neither does one of Python's built-ins, asyncio or Trio. The only
  exceptions are in `DEFAULTS`.
* A lowercase name by itself contains an underscore or is written as a decorator, and is not also the name of a method
  or attribute. That leaves out ordinary words such as `ask` and `join`.
* In a page's text, a single capitalized word is an everyday name, such as `Actor`. A page may use any other, such as
  `Batch`, for a class that the reader would write.
* The page's own programs do not define the name, or import it from another package.
"""

import asyncio
import builtins
import re
from collections import defaultdict
from collections.abc import Collection
from importlib import import_module
from typing import Final

import trio

from tools.api_index import PACKAGES, everyday_names, public_modules, public_names

VARIABLES: Final = {
    "app": ("App",),
    "context": ("ActorContext", "ServiceContext"),
    "inbox": ("Inbox",),
    "probe": ("Probe",),
    "simulation": ("Simulation",),
    "system": ("System",),
}
"""The classes that a variable of this name has throughout the manual."""
DEFAULTS: Final = {"open_system": "actors.open_system"}
"""Names that two packages export. The manual writes the other one with its package, as in `aio.open_system`."""
FOREIGN_NAMES: Final = frozenset(dir(builtins) + dir(asyncio) + dir(trio))
CODE: Final = re.compile(r"(?:await )?(?P<decorator>@)?(?P<name>[A-Za-z]\w*(?:\.\w+)*)(?:\([^()]*\)|\[[^][]*\])?")
WORD: Final = re.compile(r"[A-Z][a-z]+")
DEFINITION: Final = re.compile(r"^(?:class|def|async def) (\w+)|^([A-Z]\w*) =", re.MULTILINE)
IMPORT: Final = re.compile(r"^ *from (\w*)[\w.]* import (\([^)]*\)|.*)", re.MULTILINE)


def own_names(program: str) -> set[str]:
    """Return the names that a program defines at its top level, or imports from a package other than Tenure."""
    imported = [names for package, names in IMPORT.findall(program) if package not in PACKAGES]
    defined = {"".join(groups) for groups in DEFINITION.findall(program)}
    return defined | set(re.findall(r"\b[A-Z]\w*|\w+_\w+", " ".join(imported)))


class Names:
    """An index of the ways to write the reference's `entries`, which are qualified names."""

    def __init__(self, entries: Collection[str]) -> None:
        members: defaultdict[str, list[str]] = defaultdict(list)
        for entry in entries:
            owner, _, member = entry.rpartition(".")
            if owner in entries:
                members[owner].append(member)
        self._member_names = {member for names in members.values() for member in names}
        self._spellings: defaultdict[str, set[str]] = defaultdict(set)
        first_entries: dict[tuple[str, int], str] = {}  # Several packages can export the same object.
        for package in public_modules():
            for name in public_names(package):
                entry = first_entries.setdefault((name, id(getattr(import_module(package), name))), f"{package}.{name}")
                variables = [variable for variable, classes in VARIABLES.items() if name in classes]
                spellings = name, f"{package}.{name}", f"{package.rpartition('.')[2]}.{name}"
                for spelling in spellings:
                    self._spellings[spelling].add(entry)
                for owner in *spellings, *variables:
                    for member in members[entry]:
                        self._spellings[f"{owner}.{member}"].add(f"{entry}.{member}")
        self._spellings.update({name: {entry} for name, entry in DEFAULTS.items()})

    def entry_for(self, code: str) -> str | None:
        """Return the one entry that `code` can mean, or None."""
        match = CODE.fullmatch(code)
        if match is None:
            return None
        name = match["name"]
        first = name.partition(".")[0]
        if first in FOREIGN_NAMES:
            return None
        if name == first and name.islower() and (name in self._member_names or not ("_" in name or match["decorator"])):
            return None
        entries = self._spellings.get(name, ())
        return next(iter(entries)) if len(entries) == 1 else None

    def entry_on_page(self, code: str, own: Collection[str]) -> str | None:
        """Like `entry_for`, for the text of a page whose programs have the `own` names."""
        match, entry = CODE.fullmatch(code), self.entry_for(code)
        if match is None or match["name"].partition(".")[0] in own:
            return None
        return None if WORD.fullmatch(match["name"]) and entry not in everyday_names() else entry
