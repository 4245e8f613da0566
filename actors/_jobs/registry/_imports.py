"""Record which imports have built an app, so that a child process can repeat them.

Design: each registration notes the modules that are being imported, outermost first. A child that imports those in
order has the same jobs and hooks, and whatever else they set up, such as Django or Sentry.

Rejected: importing only the job's module misses the hooks. Always running the main script, as `multiprocessing` does,
would run the launchers of servers and test runners, and scripts that have no `__main__` guard.
"""

import inspect
import sys
from typing import Any, ClassVar, Final, final
from weakref import WeakValueDictionary

from actors._jobs._framework import Framework
from lifecycle._process._main_script import MAIN, MAIN_ALIAS, Script, script_of
from lifecycle._util._tracebacks import module_of

APPS: Final[WeakValueDictionary[tuple[str, str], Any]] = WeakValueDictionary()
"""Each `App` of this process, by `Imports.key`."""


@final
class Imports:
    """Where an app was created, and where its jobs and hooks were registered."""

    is_in_child: ClassVar[bool] = False
    """Whether this process is a child that is importing an app."""

    def __init__(self, app: object, name: str) -> None:
        self.modules: dict[str, None] = {}
        self.script: Script | None = None
        """The main script, if it takes part and importing it does not run the program."""
        self.key: tuple[str, str] = self.record(), name
        self._app = app
        APPS[self.key] = app

    def record(self) -> str:
        """Note the imports that are in progress, and return the name of the innermost module."""
        names: list[str] = []
        innermost, is_direct, frame = "", True, inspect.currentframe()
        while frame is not None:
            name = module_of(frame).replace(MAIN_ALIAS, MAIN)
            if frame.f_code.co_name != "<module>" or frame.f_globals is not _globals_of(name, frame.f_globals):
                is_direct = is_direct and (
                    name == MAIN or name.startswith(("actors.app.", "actors._jobs.", "importlib._bootstrap"))
                )
            else:
                innermost = innermost or name
                if name != MAIN:
                    names.append(name)
                elif MAIN in frame.f_code.co_consts and (script := script_of(frame.f_globals)):
                    self.script = script
                    names += [MAIN] if is_direct else []
                is_direct = True
            frame = frame.f_back
        self.modules.update(dict.fromkeys(reversed(names)))
        return innermost

    def for_child(self) -> list[str]:
        """Return the modules for a child to import, in order."""
        names = [*self.modules]
        main = vars(sys.modules[MAIN])
        if self.script is not None and MAIN not in names and any(each is self._app for each in [*main.values()]):
            names.insert(0, MAIN)  # It has called a factory.
        return [*Framework.current.child_imports(), *names]


def _globals_of(name: str, scope: dict[str, Any]) -> object:
    """Return the namespace of a module. `multiprocessing` runs the main script in one that it copies afterward."""
    return scope if name == MAIN else getattr(sys.modules.get(name), "__dict__", None)
