"""The sans-I/O job store of one slot.

`JobQueues` moves jobs between states and serves waiting clients. Its subclass `TubeStore` adds the protocol's
operations and records them in a `Journal`. `CommandExecutor` turns commands into store calls and encodes the replies.
The caller supplies the time and delivers notifications.
"""
