"""Notice that a peer calls a method with a parameter under another name, which would otherwise take its default."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import attrs
import msgspec

from actors._core._methods._message_class import is_call
from lifecycle._util._logs import get_logger

if TYPE_CHECKING:
    from ._session import PeerSession

_read_call: Final = msgspec.msgpack.Decoder(tuple[int | str, dict[str, msgspec.Raw]]).decode

_log = get_logger("tenure.actors.node")


def warn_if_renamed(session: PeerSession, message_type: type[Any], meta: bytes) -> None:
    """Check a link's first call of a method. A peer sends all parameters, so its later calls have the same ones.

    A deploy that adds or removes a parameter makes one unknown or missing, and only a rename does both.
    """
    is_child_process = session.local.message_types.process_codec is not None  # Its messages have another format.
    if is_child_process or not is_call(message_type):
        return
    try:
        sent = _read_call(meta)[1].keys()
    except msgspec.DecodeError:
        return
    own = attrs.fields_dict(message_type).keys()
    unknown, missing = sorted(sent - own), sorted(own - sent)
    if unknown and missing:
        text = (
            "Node %r calls %s with %.200r, which is ignored, and without %r, which takes its default. To rename a"
            " parameter, first add the new one, and pass both until every node is upgraded."
        )
        _log.warning(text, session.node, message_type.__qualname__, unknown, missing)
