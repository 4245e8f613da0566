"""The defaults that a web framework supplies to all apps of its process."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

if TYPE_CHECKING:
    from ._app import App


class Framework:
    """The answers without a framework. `actors.django` replaces `current` with a subclass."""

    current: ClassVar[Framework]

    def store(self) -> str | None:
        """Return the URL for an app that has none."""
        return None

    def is_testing(self) -> bool:
        """Return whether tests are running, which must not reach the store that an app is configured with."""
        return False

    def transaction(self, app: App) -> object:
        """Return the connection for a blocking enqueue without `connection=`, or None."""
        return None

    def command(self, name: str, target: str) -> list[str]:
        """Return the words with which an operator runs `tenure jobs` or `tenure run` on the app `target`."""
        return ["tenure", name, target]

    def child_imports(self) -> list[str]:
        """Return the modules that set the framework up in the child process of a job."""
        return []


Framework.current = Framework()
