"""Give each simulated process its own copy of Tenure's module-level objects, as importing the module would.

Importing the application again for each process would be too slow for thousands of seeds, and would duplicate its
classes. So for the duration of `run_simulation`, each such object becomes a proxy for a copy of its initial state.
"""

import io
import pickle
from collections import OrderedDict, deque
from collections.abc import Callable, Generator
from contextlib import contextmanager
from functools import wraps
from types import FunctionType, MethodType
from typing import Any, Final, final

from lifecycle._util._environment import simulated_environment
from lifecycle._util._tracebacks import TENURE

from ._process import Process

_SINGLE_USE: Final = frozenset({"MetadataTargets", "MetadataWriter", "Node", "Schedule"})
"""The classes whose instances only one process can use. Others, such as `MemoryStore`, may be shared on purpose."""

_CONTAINERS: Final = (dict, list, set, tuple, deque, OrderedDict)


def needs_copies(value: object) -> bool:
    """Return whether each process needs its own copy of this module global."""
    kind = type(value)
    return kind.__name__ in _SINGLE_USE and kind.__module__.partition(".")[0] in TENURE


@final
class _Snapshot:
    """The state of an object. The application's objects within it, and other globals, are shared by all copies."""

    def __init__(self, root: object, other_globals: list[object]) -> None:
        shared: list[object] = []

        class Pickler(pickle.Pickler):
            def persistent_id(self, obj: object) -> int | None:
                owner = obj.__self__ if isinstance(obj, MethodType) else obj
                is_ours = type(owner).__module__.partition(".")[0] in (*TENURE, "trio")
                if owner is root or (is_ours and not any(owner is each for each in other_globals)):
                    return None
                if type(obj) in (*_CONTAINERS, int, str):
                    return None
                shared.append(obj)
                return len(shared) - 1

        class Unpickler(pickle.Unpickler):
            def persistent_load(self, pid: int) -> object:
                return shared[pid]

        Pickler(data := io.BytesIO()).dump(root)
        self.restore: Callable[[], object] = lambda: Unpickler(io.BytesIO(data.getvalue())).load()


@contextmanager
def copied_per_process(objects: list[object]) -> Generator[None]:
    """Make each of `objects` a proxy for the block."""
    kinds = [type(each) for each in objects]
    proxies = [_proxy_class(type(each), _Snapshot(each, objects)) for each in objects]
    try:
        for each, proxy in zip(objects, proxies, strict=True):
            each.__class__ = proxy
        yield
    finally:
        for each, kind in zip(objects, kinds, strict=True):
            object.__setattr__(each, "__class__", kind)


def _proxy_class(kind: type, snapshot: _Snapshot) -> type:
    outside = snapshot.restore()

    def current() -> object:
        process = simulated_environment()
        if not isinstance(process, Process):
            return outside
        # The test looks at the copy of the process that was started last, if one uses the object.
        users = process.world.processes if process is process.world.processes[0] else [process]
        process = next((each for each in reversed(users) if snapshot in each.state), process)
        if snapshot not in process.state:
            process.state[snapshot] = snapshot.restore()
        return process.state[snapshot]

    def get(_: object, name: str) -> Any:
        if not isinstance(method := getattr(kind, name, None), FunctionType):
            return getattr(current(), name)

        # The test may pass a bound method to a host, so the call chooses the copy.
        @wraps(method)
        def call(_: object, /, *arguments: Any, **options: Any) -> Any:
            return method(current(), *arguments, **options)

        return MethodType(call, _)

    def set_(_: object, name: str, value: object) -> None:
        setattr(current(), name, value)

    return type(kind.__name__, (kind,), {"__slots__": (), "__getattribute__": get, "__setattr__": set_})
