"""Sessions between nodes, and remote refs, asks and spawns.

`SessionManager` assigns each link to a `PeerSession`, which survives brief disconnects. A message travels from a
`RemoteQueue` through `FrameSender` to the peer's `FrameDispatcher`, which puts it in a mailbox. Per-actor credits
provide backpressure, so one full mailbox never blocks the link. `LocalNode` holds the state that all sessions share.
"""
