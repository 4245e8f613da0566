"""The defaults that a web framework supplies to all apps of its process."""

from collections.abc import Callable, Sequence
from typing import Any, ClassVar, Protocol, final


class Block(Protocol):
    """A database connection of the framework, on which a transaction was open."""

    in_atomic_block: bool

    def on_commit(self, func: Callable[[], object], /) -> None: ...


@final
class CommitHook:
    """The `on_commit` hook of one enqueue, in each of the transactions that are open."""

    def __init__(self, function: Callable[[], None]) -> None:
        self._function = function
        self.may_have_committed = False
        """False after the transactions' end means that all have rolled the enqueue back."""

    def __call__(self) -> None:
        self._function()


class Framework:
    """The answers without a framework. `actors.django` replaces `current` with a subclass."""

    current: ClassVar[Framework]
    job_packages: ClassVar[set[str]] = set()
    """The top-level packages of the functions that the framework has called as jobs in this process."""
    replace_client: Callable[[Any], Any] | None = None
    """Returns the `Client` for a call, given the one that the app's route has chosen."""
    start_warning: str = ""
    """A worker logs it at its start, when logging has been configured."""

    def store(self) -> str | None:
        """Return the URL for an app that has none."""
        return None

    def store_in_child(self, url: str) -> str:
        """Return the URL for a job's child process, given that of its worker, if the app has none of its own."""
        return url

    def required_store(self) -> str | None:
        """Return a URL that takes the place of every app's configured one, as during the framework's tests."""
        return None

    def transaction(self, url: str, is_reached_by: Callable[[object], bool]) -> object:
        """Return the connection for a blocking enqueue into the store `url` without `connection=`, or None.

        `is_reached_by` asks PostgreSQL whether a connection leads to that store.
        """
        return None

    def open_blocks(self) -> Sequence[Block]:
        """Return this thread's connections that are in a transaction, for whose end its jobs should wait."""
        return ()

    def call_after_requests(self, function: Callable[..., None]) -> None:
        """From now on, call `function` once after each request, with any keyword arguments."""

    def call_after_transactions(self, block: Block, function: Callable[[], None]) -> None:
        """From now on, call `function` after each transaction of `block`, however it ends. Idempotent.

        Before that, set `may_have_committed` on each `CommitHook` that was not rolled back. Calling the hooks is no
        substitute, because one that fails drops the later ones.
        """

    def command(self, name: str, target: str) -> list[str]:
        """Return the words with which an operator runs `tenure jobs` or `tenure run` on the app `target`."""
        return ["tenure", name, target]

    def store_advice(self, url: str) -> str:
        """Return a sentence that says how the missing store `url` is created."""
        return "A new store is created when the app first starts."

    def child_imports(self) -> list[str]:
        """Return the modules that set the framework up in the child process of a job."""
        return []


Framework.current = Framework()
