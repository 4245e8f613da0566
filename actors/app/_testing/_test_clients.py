"""Find the open `TestClient` of Starlette, whose event loop runs the endpoints under test.

No registry lists the clients, and a fixture may have opened one before the first block
(`test_a_test_client_that_outlasts_several_blocks`). So the first search asks the garbage collector. In a large
application, that takes longer than most tests, so later clients register themselves.
"""

import gc
import sys
import threading
from functools import cache, wraps
from typing import Any
from weakref import WeakValueDictionary


def open_portal() -> Any:
    """Return the AnyIO portal of the client that has entered its `with` block last and is still in it, or None."""
    client_class: Any = getattr(sys.modules.get("starlette.testclient"), "TestClient", None)
    if client_class is None or threading.active_count() == 1:  # An open client has a thread.
        return None
    for reference in reversed(_clients_of(client_class).valuerefs()):
        if (portal := getattr(reference(), "portal", None)) is not None:
            return portal
    return None


@cache
def _clients_of(client_class: Any) -> WeakValueDictionary[int, Any]:
    """Return the present and future instances of the class, by `id` because a subclass may be unhashable."""
    clients = WeakValueDictionary[int, Any]()

    def register_in(name: str) -> None:
        method = getattr(client_class, name)

        @wraps(method)
        def register(client: object, /, *args: object, **kwargs: object) -> object:
            clients.pop(id(client), None)  # to move it to the end
            clients[id(client)] = client
            return method(client, *args, **kwargs)

        setattr(client_class, name, register)

    register_in("__enter__")
    register_in("__init__")  # Some fixtures assign a portal instead of entering the client.
    referrers: list[object] = gc.get_referrers(client_class, *client_class.__subclasses__())
    # `isinstance` would run the `__class__` of a lazy object.
    found = [each for each in referrers if client_class in type(each).__mro__]
    for client in sorted(found, key=_opening_order):
        clients[id(client)] = client
    return clients


def _opening_order(client: Any) -> int:
    """Return a number that is higher for a client that was opened later. Each one starts a thread for its loop."""
    # The portal has the ID of that thread in a private attribute. Asking it would wait for a loop that may be blocked.
    attributes: dict[str, object] = getattr(getattr(client, "portal", None), "__dict__", {})
    ids = [each for each in attributes.values() if isinstance(each, int)]
    threads = [thread.ident for thread in threading.enumerate()]
    return max((threads.index(each) for each in ids if each in threads), default=-1)
