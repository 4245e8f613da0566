"""Who a node is, where it listens, whom it dials, and what others may do."""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Mapping
from math import isfinite
from typing import Literal, TypeAlias

import attrs

from actors._errors import InvalidSetting
from transport.link import Address, LinkSettings, address_of

Grant: TypeAlias = Literal["stop", "spawn"]
Rights: TypeAlias = Iterable[Grant]


def _addresses(given: Iterable[Address | str]) -> tuple[Address, ...]:
    if isinstance(given, str):
        raise InvalidSetting(f"`listen` and `seeds` must be lists of addresses, such as [{given!r}]")
    return tuple(address_of(each) if isinstance(each, str) else each for each in given)


def _token(given: bytes | str) -> bytes:
    try:
        return given.encode(errors="surrogateescape") if isinstance(given, str) else bytes(memoryview(given))
    except TypeError:
        raise InvalidSetting(f"token must be bytes or str (got {type(given).__name__})") from None


def _grants(given: Mapping[str, Rights]) -> dict[str, frozenset[Grant]]:
    grants = {node: frozenset(rights) for node, rights in given.items()}
    for rights in grants.values():
        for unknown in rights - {"stop", "spawn"}:
            raise InvalidSetting(f"A grant must be 'stop' or 'spawn' (got {unknown!r})")
    return grants


@attrs.frozen(kw_only=True)
class NodeSettings:
    """Settings of a `Node`. Addresses are `tcp://host:port` or `unix:/path`, as text or as objects of `transport.link`.

    Raises `InvalidSetting`, and `LinkSettingsInvalid` for an address that is none.
    """

    name: str = attrs.field(kw_only=False)
    """The node's id, alone in its cluster, and the same after a restart."""

    listen: tuple[Address, ...] = attrs.field(default=(), converter=_addresses)
    """Where others reach this node. Port 0 takes a free one."""

    seeds: tuple[Address, ...] = attrs.field(default=(), converter=_addresses)
    """Nodes to keep a link to. Between two nodes there is one, whoever dials."""

    token: bytes = attrs.field(default=b"", repr=False, converter=_token)
    """The secret of the cluster, at least 16 bytes. It is proven, never sent. May be empty on unix sockets, and
    where TLS proves who is there. Text is encoded as UTF-8."""

    cluster: str = "tenure"
    """Nodes of different clusters do not talk."""

    fingerprint: str = ""
    """Of whatever all nodes must have in common. Others are refused."""

    tls_server: ssl.SSLContext | None = attrs.field(default=None, repr=False)
    """For those that come. Off loopback TLS is required, unless `insecure`."""

    tls_client: ssl.SSLContext | None = attrs.field(default=None, repr=False)
    """For those that are dialed."""

    insecure: bool = False
    """Allow links off loopback that anybody on the way can read and change."""

    grants: Mapping[str, frozenset[Grant]] = attrs.field(factory=dict[str, frozenset[Grant]], converter=_grants)
    """What other nodes may do, by their id; `*` stands for all. `stop` ends exported actors, `spawn` starts allowed
    ones."""

    patience: float = 1.0
    """Seconds that a node may be without a link until its actors are lost here. A link that breaks is renewed within
    some tenths of a second if the other process lives."""

    links: LinkSettings = attrs.field(factory=LinkSettings)
    """Times and limits of the links."""

    imports: bool = False
    """Import what others want to spawn. For a process that its parent has started for that."""

    def __attrs_post_init__(self) -> None:
        if not (isfinite(self.patience) and self.patience >= 0):
            raise InvalidSetting(f"patience must be a finite number of seconds, at least 0 (got {self.patience!r})")
