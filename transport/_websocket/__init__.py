"""The server's side of the WebSocket protocol (RFC 6455), without I/O. `HttpSite` and `actors.net` both drive it.

`_handshake` checks and answers the request for an upgrade, and `_origins` compares the site that it comes from.
`_frames` decodes and encodes the messages, within a size limit and the `_frame_limits`.

The links between nodes do not use it, because they also need the client's side.
"""
