"""Actors for the cluster tests."""

from typing import Any

import attrs

from actors import Actor, Request, Terminated, handles


@attrs.frozen
class Echo(Request[str]):
    """A request for the node's name and the text."""

    text: str


class Speaker(Actor[Echo]):
    """An echo actor that records its requests."""

    def __init__(self, node: str, heard: list[str]) -> None:
        self.node = node
        self.heard = heard

    @handles(Echo)
    def echo(self, msg: Echo) -> str:
        self.heard.append(msg.text)
        return f"{self.node}: {msg.text}"


class Watcher(Actor[Terminated]):
    """An actor that records termination notices."""

    def __init__(self, ends: list[tuple[str, str]], *refs: Any) -> None:
        self.ends = ends
        self.refs = refs

    async def started(self) -> None:
        for ref in self.refs:
            self.context.watch(ref)

    @handles(Terminated)
    def ended(self, msg: Terminated) -> None:
        self.ends.append((msg.ref.path, msg.reason.kind))
