"""The base of the commands that run a `tenure` command on the project's app."""

from functools import cached_property
from importlib import import_module
from typing import Any, ClassVar
lazy from argparse import Action, ArgumentParser

from django.core.management import BaseCommand, CommandError

from actors import cli

from ._discovery import discover
from ._project import Binding, configured_apps, module_apps


class AppCommand(BaseCommand):
    """Has the arguments of `tenure SUBCOMMAND` after the first, and passes them on as text."""

    subcommand: ClassVar[str]

    @cached_property
    def _actions(self) -> list[Action]:
        actions: tuple[Action, ...] = import_module(f"actors.cli._commands._{self.subcommand}").parser().actions
        return [*actions[2:]]  # without the help and the app

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--backend", metavar="ALIAS", help="The entry of TASKS, if they name different apps.")
        for action in self._actions:
            shape: dict[str, Any] = {"nargs": action.nargs, "const": action.const, "metavar": action.metavar}
            shape = {"action": "store_true"} if action.nargs == 0 else shape
            # Each value is passed on, and the subcommand decides what a repeated option means.
            shape |= {"action": "append"} if action.option_strings and action.nargs != 0 else {}
            parser.add_argument(*action.option_strings, dest=action.dest, help=action.help, **shape)

    def find_app(self, alias: str | None) -> Binding:
        """Import the tasks and jobs, and return the app of an entry of `TASKS`, or else the project's only one."""
        discover()
        configured = configured_apps()
        if alias is not None and alias not in configured:
            raise CommandError(f"--backend must be one of {[*configured]} (got {alias!r})", returncode=2)
        found = [configured[alias]] if alias else [*configured.values()] or module_apps()
        if not found:
            advice = 'Set TASKS = {"default": {"BACKEND": "actors.django.TaskBackend"}}.'
            raise CommandError(f"The project has no App in a `jobs` module, and no backend. {advice}", returncode=2)
        if len({each.app for each in found}) > 1:
            advice = "Select one with --backend." if configured else "Name one as the option 'app' in TASKS."
            targets = ", ".join(each.target for each in found)
            raise CommandError(f"The project has several apps: {targets}. {advice}", returncode=2)
        return found[0]

    def forward(self, target: str, options: dict[str, Any]) -> None:
        """Run the subcommand, and exit with its status unless that is 0."""
        words = [self.subcommand, target]
        for action in self._actions:
            given, flag = options[action.dest], action.option_strings[-1:]
            values = given if given.__class__ in (list, tuple) else [] if given is None or given is False else [given]
            words += ["=".join(flag if value is True else [*flag, str(value)]) for value in values]
        if status := cli.main(words):
            raise SystemExit(status)
