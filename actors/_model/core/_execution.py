"""The execution options of streaming, concurrent, exclusive and batched methods."""

from typing import Final, final


@final
class Execution:
    """The options of one method, which its message class has as `execution_`. It also identifies the method."""

    __slots__ = ("ahead", "batch_size", "concurrent", "exclusive", "linger", "streams")

    def __init__(
        self,
        *,
        streams: bool = False,
        ahead: int = 0,
        concurrent: int = 0,
        exclusive: bool = False,
        batch_size: int = 0,
        linger: float = 0.0,
    ) -> None:
        self.streams: Final = streams
        self.ahead: Final = ahead
        self.concurrent: Final = concurrent
        """The number of its slots, or 0 if it runs in the message loop."""
        self.exclusive: Final = exclusive
        self.batch_size: Final = batch_size
        """0 unless it is batched."""
        self.linger: Final = linger

    @property
    def runs_as_call(self) -> bool:
        """Whether a `RunningCall` answers its messages, instead of the message loop."""
        return self.streams or bool(self.concurrent or self.batch_size)

    @property
    def is_subscription(self) -> bool:
        """Whether it is a concurrent stream, which may wait for news forever."""
        return self.streams and self.concurrent > 0

    @property
    def width(self) -> int:
        """The number of messages that keep a concurrent or batched method busy, including its next batch. Else 0."""
        return self.batch_size * (max(1, self.concurrent) + 1) if self.batch_size else self.concurrent


PLAIN: Final = Execution()


def execution_of(message_type: type[object]) -> Execution:
    """Return how the messages of this class are handled."""
    return getattr(message_type, "execution_", PLAIN)


def not_streamed(message_type: type[object]) -> TypeError:
    """Return the error for a streaming message that is sent like any other."""
    name = message_type.__qualname__
    return TypeError(
        f"{name} is a generator, so it cannot be sent with ask, tell, send or a timer. Use"
        f" `async with ref.stream({name}(...)) as items:` and `async for item in items:`."
    )
