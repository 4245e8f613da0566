"""Import an application's modules for what they register."""

import sys
from collections.abc import Generator
from contextlib import contextmanager


@contextmanager
def ordinary_imports() -> Generator[None]:
    """Suspend `PYTHON_LAZY_IMPORTS=all`, under which a module that is imported only to register jobs never runs."""
    mode = sys.get_lazy_imports()
    sys.set_lazy_imports("normal")
    try:
        yield
    finally:
        if mode != "normal":  # Otherwise another thread may have restored the mode in the meantime.
            sys.set_lazy_imports(mode)
