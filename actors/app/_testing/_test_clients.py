"""Find the open `TestClient` of Starlette, whose event loop runs the endpoints under test.

No registry lists the clients, and a fixture may have created one before the first block. So the first search asks the
garbage collector. In a large application, that takes longer than most tests, so later clients register themselves.
"""

from __future__ import annotations

import gc
import sys
import threading
from functools import cache, wraps
from typing import Any
from weakref import WeakKeyDictionary


def open_portal() -> Any:
    """Return the AnyIO portal of the newest client that is inside its `with` block, or None."""
    client_class: Any = getattr(sys.modules.get("starlette.testclient"), "TestClient", None)
    if client_class is None or threading.active_count() == 1:  # An open client has a thread.
        return None
    for reference in reversed(_clients_of(client_class).keyrefs()):
        if (portal := getattr(reference(), "portal", None)) is not None:
            return portal
    return None


@cache
def _clients_of(client_class: Any) -> WeakKeyDictionary[Any, None]:
    """Return the present and future instances of the class, in a set that keeps their order."""
    clients = WeakKeyDictionary[Any, None]()
    initialize = client_class.__init__

    @wraps(initialize)
    def register(client: object, /, *args: object, **kwargs: object) -> None:
        initialize(client, *args, **kwargs)
        clients[client] = None

    client_class.__init__ = register
    referrers: list[object] = gc.get_referrers(client_class, *client_class.__subclasses__())
    for each in referrers:
        if client_class in type(each).__mro__:  # `isinstance` would run the `__class__` of a lazy object.
            clients[each] = None
    return clients
