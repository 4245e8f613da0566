"""Use Tenure from asyncio and from ASGI applications such as FastAPI.

Actors always run on Trio. Under asyncio, Trio runs in guest mode on the event loop's own thread, so synchronous methods
such as `Ref.tell` work unchanged. Coroutines go through `call`, and async context managers through `enter`. Everything
here also works when the caller is already on Trio, so one application can run on either kind of server.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._admin import AdminApp as AdminApp
    from ._ask import ask as ask
    from ._enter import enter as enter
    from ._system import lifespan as lifespan, open_system as open_system
    from ._to_asyncio import call_asyncio as call_asyncio
    from ._to_trio import call as call
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
