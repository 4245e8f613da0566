import signal

import pytest


@pytest.fixture(autouse=True)
def _restore_sigterm():
    """After a signal, the runtime leaves a handler that ignores a repeated SIGTERM."""
    handler = signal.getsignal(signal.SIGTERM)
    yield
    signal.signal(signal.SIGTERM, handler)
