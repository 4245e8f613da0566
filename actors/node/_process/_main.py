"""The program in the process of an actor: a node, which only the program that has started it can reach."""

from __future__ import annotations

import logging
import os
import socket
import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypedDict

import trio

from actors._core._open_system import open_system
from actors.node._keeper import NodeKeeper
from actors.node._node import Node
from actors.node._settings import NodeSettings
from transport.link import LinkSettings

from ._controller import ProcessController

if TYPE_CHECKING:
    from io import TextIOWrapper

CONTROLLER: Final = "warden"
"""The name by which that is exported."""

PROGRAM: Final = "program"
"""What the program is called in its processes."""

FOREVER: Final = 1e9

LINKS: Final = LinkSettings(beat=10, suspect=FOREVER, dead=FOREVER, handshake=FOREVER)
"""An actor there may keep its thread busy for as long as it likes. That the process has died is seen at once, since
nobody else holds the connection."""


class Setup(TypedDict):
    """What the process is told before it has a link, beside `path`, where modules are found."""

    name: str
    """What the actor is called."""
    within: float
    """Seconds that its system has for its end where no deadline says otherwise."""
    level: int
    """Of the root logger."""
    format: str | None
    """Of its first handler; None if it has none."""


def node_name(pid: int) -> str:
    """What the node of a process is called."""
    return f"process-{pid}"


def run(link: int, setup: Setup) -> None:
    """Live until the actor has ended."""
    for stream in (sys.stdout, sys.stderr):
        text: TextIOWrapper = stream  # type: ignore[assignment]  # pyright: ignore[reportAssignmentType]  # nothing has replaced it yet
        text.reconfigure(line_buffering=True)  # it may be killed at any time
    if setup["format"] is not None:
        logging.basicConfig(level=setup["level"])
        for style in ("%", "$", "{"):
            with suppress(ValueError):  # The format is written in another style.
                logging.root.handlers[0].setFormatter(logging.Formatter(setup["format"], style=style))
                break
    trio.run(_main, socket.socket(fileno=link), setup)


async def _main(link: socket.socket, setup: Setup) -> None:
    node = Node(
        NodeSettings(node_name(os.getpid()), grants={PROGRAM: ("spawn", "stop")}, patience=0, links=LINKS, imports=True)
    )
    stream = trio.SocketStream(trio.socket.from_stdlib_socket(link))
    async with open_system(name=node.name, shutdown_within=setup["within"]) as outside:
        await outside.spawn(NodeKeeper, node, name="node")
        async with open_system(outside.service, name=node.name, shutdown_within=setup["within"]) as inside:
            controller = ProcessController(inside)
            node.export(await outside.spawn(controller, name=CONTROLLER), CONTROLLER)
            node.spawn_by(controller.spawn)
            outside.service.spawner.spawn(_carry, node, stream, name="link")
            await controller.wait_actor_stopped()
        assert inside.report is not None
        controller.report(inside.report.to_json())


async def _carry(node: Node, stream: trio.abc.Stream) -> None:
    await node.carry(stream, dials=False)
