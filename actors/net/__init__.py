"""Network servers with one actor for each connection. Subclass `Connection`, and pass the class to `listen`.

`listen` (`_listen`) starts a top-level actor (`_server_actor`), which accepts clients (`_accepting`, `_admission`) and
supervises a temporary child for each. That child (`_connection`) runs all of the application's code, and none of the
I/O. The socket belongs to a task of the server (`_client`), which passes requests to the child (`_input`), sends what
the child writes (`_output`), enforces the timeouts (`_timeouts`), and closes without a reset (`_closing`). A client
that leaves during a request is detected by `_read_ahead`, and `_orphans` limits its actor. `_preload` imports lazy
modules early. `_one_way` and `_websocket` extend these parts.
"""

lazy from ._connection import Connection
lazy from ._listen import Server, listen
lazy from ._websocket._connection import WebSocketConnection

__all__ = ["Connection", "Server", "WebSocketConnection", "listen"]
