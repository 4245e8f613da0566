"""The actor above the keys, which stands for them in a shutdown."""

from typing import ClassVar, Never, final

from actors._model.core._actor import Actor


@final
class Keys(Actor[Never]):
    """The parent of the actors of a `PerKey`."""

    starts_actors_on_demand_: ClassVar[bool] = True

    def __init__(self, args: tuple[object, ...]) -> None:
        self.args = args
        """The arguments of its children, whose refs a shutdown must know before there is a child."""
