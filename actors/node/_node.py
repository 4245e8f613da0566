"""A node: this process among others, whose actors it finds and whose messages it lets in."""

from __future__ import annotations

import logging
from collections import Counter
from typing import TYPE_CHECKING, Any, Final, ParamSpec, TypeVar, TypeVarTuple, final, overload

import trio

from actors._errors import InvalidSetting
from transport.link import Acceptor, Dialer, InsecureRefused, address_of
from transport.wire import Messages, Operation

from ._errors import DeliveryUnknown, NodeLost, NodeStopped, NotDelivered
from ._proxy._remote_proxy import RemoteFactory
from ._remoting._control import Find, Spawn
from ._remoting._local_node import LocalNode
from ._remoting._message_types import MessageTypeRegistry
from ._remoting._session import PeerSession
from ._remoting._session_manager import SessionManager
from ._remoting._wire_names import import_path, type_name
from ._settings import NodeSettings

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable
    from typing import Concatenate

    from actors._core._actor import Actor
    from actors._core._ref import AnyRef, Ref
    from actors._core._system import System
    from actors._mailbox._inbox import Inbox
    from actors._routing._group import Group
    from transport.link import Address

    from ._remoting._admission import AdmissionPolicy

M = TypeVar("M")
P = ParamSpec("P")
Ts = TypeVarTuple("Ts")

_log = logging.getLogger("tenure.actors.node")

REDIAL_DELAY: Final = 1.0
"""Seconds before an address that was not safe is tried again."""


@final
class Node:
    """This process among others.

    Made once, and run by a `NodeKeeper` in the system whose actors are to be reached; what is exported, and refs to
    actors elsewhere, outlive a restart of that. Methods are for the thread of the system.
    """

    def __init__(self, settings: NodeSettings, *, messages: Messages | None = None) -> None:
        self.settings = settings
        self.messages: Messages = Messages() if messages is None else messages
        """The classes that may cross the links. Those of actors that are exported or looked up are added by themselves;
        add others, or give them names of their own, before that."""
        self._types = MessageTypeRegistry(self.messages)
        self._local = LocalNode(settings.name, self._types, settings.grants, imports=settings.imports)
        self._sessions = SessionManager(settings, self._local)
        self._acceptors: list[Acceptor] = []
        self.starts: int = 0
        """How often it has begun to run."""
        self._nursery: trio.Nursery | None = None
        self.addresses: tuple[Address, ...] = ()
        """Where it listens, with the ports that it got."""

    def __repr__(self) -> str:
        state = "running" if self._nursery is not None else "not running"
        return f"<Node {self.name}, {state}, {len(self._local.sessions)} peers>"

    @property
    def name(self) -> str:
        """The node's id, alone in its cluster."""
        return self.settings.name

    @property
    def others(self) -> tuple[str, ...]:
        """The nodes that it is in touch with, in the order of their ids."""
        return tuple(sorted(name for name, session in self._local.sessions.items() if session.is_up))

    @property
    def is_running(self) -> bool:
        """Whether it listens and dials."""
        return self._nursery is not None

    @property
    def change(self) -> trio.Event:
        """Set when it has got in touch with another node, or lost one, or has begun or ended to run. Take it before you
        look, then wait for it."""
        return self._sessions.change

    @property
    def gate(self) -> AdmissionPolicy | None:
        """Who else may be linked. A `Cluster` sets it. Processes linked by `carry` are not its business."""
        return self._sessions.gate

    @gate.setter
    def gate(self, gate: AdmissionPolicy) -> None:
        self._sessions.gate = gate

    @property
    def refused(self) -> Counter[str]:
        """How many connections to this node never became links, by the code of the error, or `full`."""
        return sum((acceptor.refused for acceptor in self._acceptors), Counter[str]())

    @property
    def exports(self) -> dict[str, str]:
        """The path of each actor that others may find, by its name."""
        return self._local.export_table.names()

    @property
    def home_(self) -> LocalNode:
        return self._local

    # -- actors of this process

    def export(self, ref: AnyRef, name: str, *, takes: Iterable[type[object]] | None = None) -> None:
        """Let other nodes find the actor by this name, as long as it lives. Sync.

        They may send it any message that it takes, or only those of the classes in `takes`. Raises `NameExported`.
        """
        self._types.learn(ref.box_.cell.body.factory)
        if takes is not None:
            takes = frozenset(takes)
            self._types.add(takes)
        self._local.export_table.export(ref, name, takes)

    def let_in(self, ref: AnyRef, takes: Iterable[type[object]]) -> None:
        """Let actors elsewhere that have heard from this one send it messages of the classes in `takes`. Sync.

        Otherwise they can only answer what it asks. To be called before it first sends anything there.
        """
        takes = frozenset(takes)
        self._types.add(takes)
        if ref.box_.cell.exit is None:
            self._local.export_table.open(ref.box_.cell, takes)

    def allow(self, body: Callable[..., object]) -> None:
        """Let other nodes that are granted `spawn` start actors from this body. Sync.

        Raises `NotABody`, and `ClassUnfit` for a parameter that cannot be sent.
        """
        self._local.allow(body)

    def group(
        self, name: str, specimen: type[Actor[M]] | Callable[Concatenate[Inbox[M], ...], Awaitable[None]], /
    ) -> Group[M]:
        """The group with this name that all linked nodes have in common, of actors made from `specimen`. Sync.

        An actor joins it on its own node: `node.group("workers", Worker).join(ref)`, and with that lets other nodes
        send to it. It is the same object each time. Raises `WrongSpecimen` if it was asked for with another
        body before.
        """
        self._types.learn(specimen)
        return self._local.groups.group(name, type_name(specimen))

    # -- actors elsewhere

    async def find(
        self,
        name: str,
        specimen: type[Actor[M]] | Callable[Concatenate[Inbox[M], ...], Awaitable[None]],
        /,
        *,
        at: str,
    ) -> Ref[M]:
        """The actor that the node `at` exports by this name, made from `specimen`.

        Waits until that node is there: set a deadline by a cancel scope. Raises `NotExported`, `WrongSpecimen`,
        `NodeStopped`. A checkpoint.
        """
        self._types.learn(specimen)
        wanted = Find(name, type_name(specimen))
        while True:
            session = await self._session(at)
            try:
                return await session.control.ask(Operation.FIND, wanted, f"//{at}/{name}")
            except (NotDelivered, DeliveryUnknown, NodeLost):
                continue  # asking twice is harmless

    async def spawn_on(self, at: str, body: Callable[[*Ts], Actor[M]], /, *args: *Ts, name: str = "") -> Ref[M]:
        """Start an actor on the node `at`, which must allow the body and grant this node `spawn`. Its ref, once ready.

        It ends with the session: when this node has ended or is lost there, and when it is told to. Its failure is told
        to those who watch it. Raises `StartFailed`, `NotGranted`, `NotABody`, `NotPortable`; `DeliveryUnknown` if the
        link breaks meanwhile: it may have been started then. Otherwise like `find`.
        """
        spec = self._local.allow(body)
        session = await self._session(at)
        asked = Spawn(spec.name, name, spec.pack(args, self.messages), import_path(body))
        return await session.control.ask(Operation.SPAWN, asked, f"//{at}/{name or body.__name__}")

    @overload
    def remote(self, body: Callable[P, Actor[M]], /, *, at: str, ahead: int = 1) -> Callable[P, Actor[M]]: ...
    @overload
    def remote(
        self, body: Callable[Concatenate[Inbox[M], P], Awaitable[None]], /, *, at: str, ahead: int = 1
    ) -> Callable[P, Actor[M]]: ...
    def remote(self, body: Callable[..., object], /, *, at: str, ahead: int = 1) -> Callable[..., Actor[Any]]:
        """The same body, but each actor that is made from it runs on the node `at`, as by `spawn_on`, and is supervised
        here: `Child(node.remote(Encoder, at="b"), name="encoder")`. Lost with its node, it fails; started again, it
        waits until that is back. `ahead` is that of `in_process`. Sync. Raises `NotABody`."""
        return RemoteFactory(self, at, body, ahead)

    async def wait_for(self, node: str) -> None:
        """Wait until this node is in touch with that one. A checkpoint. Raises `NodeStopped`."""
        await self._session(node)

    async def _session(self, node: str) -> PeerSession:
        if node == self.name:
            raise InvalidSetting(f"Node {node!r} is the local node. Look up local actors through their System.")
        await trio.lowlevel.checkpoint()
        while True:
            if self._nursery is None:
                raise NodeStopped(self.name)
            session = self._local.sessions.get(node)
            if session is not None and session.is_up:
                return session
            await self._sessions.change.wait()

    # -- its life

    def bind(self, system: System) -> None:
        """Mean the actors of this system, from now on. `NodeKeeper` does it."""
        self._check_not_running()
        self._local.bind(system)

    def _check_not_running(self) -> None:
        if self.is_running:
            raise InvalidSetting(f"Node {self.name!r} is already running. Start only one NodeKeeper for each node.")

    def spawn_by(self, spawner: Callable[..., Awaitable[Ref[Any]]]) -> None:
        """Start actors for other nodes by this function. `NodeKeeper` does it."""
        self._local.spawner = spawner

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Listen, dial, and carry messages until cancelled, or until `leave` is over. `NodeKeeper` runs it."""
        self._check_not_running()
        settings = self.settings
        try:
            async with trio.open_nursery() as nursery:
                self._local.open(nursery)
                self._sessions.open()
                self._nursery = nursery
                self.starts += 1
                self._acceptors.clear()
                found: list[Address] = []
                for place in settings.listen:
                    acceptor = Acceptor(
                        self._sessions.links, place, tls=settings.tls_server, insecure=settings.insecure
                    )
                    self._acceptors.append(acceptor)
                    found.append(await nursery.start(acceptor.run))
                self.addresses = tuple(found)
                for seed in settings.seeds:
                    self.dial(seed)
                self._sessions.notify_change()
                task_status.started()
                await trio.sleep_forever()
        finally:
            self._nursery = None
            self._sessions.notify_change()

    def dial(self, address: Address | str, node: str | None = None, *, yields: float = 0.0) -> Dialer:
        """Keep a link to the node at this address, as long as this one runs, or until the dialer is told to `stop`.
        Sync. For `node`, its id where that is known, and `yields` see `Dialer`. Raises `NodeStopped`,
        `InsecureRefused`."""
        if self._nursery is None:
            raise NodeStopped(self.name)
        settings = self.settings
        place = address_of(address) if isinstance(address, str) else address
        dialer = Dialer(
            self._sessions.links, place, node=node, yields=yields, tls=settings.tls_client, insecure=settings.insecure
        )  # fmt: skip
        self._nursery.start_soon(self._dial, dialer, name=f"dial {place}")
        return dialer

    async def _dial(self, dialer: Dialer) -> None:
        while True:
            try:
                await dialer.run()
                return
            except InsecureRefused as error:  # a unix socket that is being opened may look so for a moment
                _log.warning("%s. Retrying.", error)
            await trio.sleep(REDIAL_DELAY)

    async def carry(self, stream: trio.abc.Stream, *, dials: bool) -> None:
        """Be linked by a stream that is there already, until it ends. One side dials. Raises `HandshakeFailed`."""
        links = self._sessions.links
        await links.carry(links.make(stream, dials=dials, address="stream", mask=False, trusted=True))

    async def leave(self) -> None:
        """Take leave of all others, so that they need not miss this node first. Waits until they know."""
        await self._sessions.leave()

    async def part(self, nodes: Iterable[str]) -> None:
        """Take leave of these nodes: what was told them before still leaves. Waits until they know."""
        await self._sessions.part(list(nodes))

    def give_up(self, node: str, why: str) -> None:
        """Cut the link to that node, if there is one: its actors are lost here at once, and what it may still send is
        not taken. Sync."""
        self._sessions.give_up(node, why)

    def begin_anew(self) -> int:
        """From the next link on be another run of this node: for the others, it has lost all that it knew. Sync. The
        number of the run."""
        return self._sessions.begin_anew()

    def lose_all(self, why: str) -> None:
        """The actors of all others are lost. Sync."""
        for session in list(self._local.sessions.values()):
            self._sessions.lose(session, why)
