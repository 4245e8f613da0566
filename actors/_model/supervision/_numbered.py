"""Start the supervisor of a component that a program can open more than once."""

from actors._errors import NameTaken
lazy from actors._model.core._system import System

lazy from ._child import AnyChild
lazy from ._handle import Supervision
lazy from ._policy import Strategy


async def supervise_numbered(system: System, strategy: Strategy, *children: AnyChild, name: str) -> Supervision:
    """Like `System.supervise`, but if `name` is taken, append the first number that makes it unique."""
    number = 1
    while True:
        try:
            return await system.supervise(strategy, *children, name=name if number == 1 else f"{name} ({number})")
        except NameTaken:
            number += 1
