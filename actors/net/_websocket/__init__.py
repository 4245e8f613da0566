"""WebSocket servers (RFC 6455). Only a program that uses `WebSocketConnection` imports this package.

The protocol is in `transport._websocket`. `_handshake` reads a client's HTTP request and checks it against the
`_origins` of `listen`. The actor (`_connection`) starts before the upgrade, so that it can refuse. `_client` adds the
upgrade, pings and close frames to a TCP client, and `_input` passes on the decoded messages.

Rejected: Using trio-websocket instead of wsproto and h11, on which it is built. It yields for each message that it
sends, so a hub's backlog overflows a healthy client's mailbox. It also drops unread messages when it closes, and limits
a text by its characters instead of its bytes.
"""

from _tenure.shadowing import require_packages

require_packages("transport")
