"""Use Tenure from asyncio and from ASGI applications such as FastAPI.

Actors always run on Trio. Under asyncio, Trio runs in guest mode on the event loop's own thread, so synchronous methods
such as `Ref.tell` work unchanged. Coroutines go through `call`, and async context managers through `enter`. Everything
here also works when the caller is already on Trio, so one application can run on either kind of server.
"""

lazy from ._admin import AdminApp
lazy from ._ask import ask
lazy from ._enter import enter
lazy from ._iterate import iterate
lazy from ._system import lifespan, open_system
lazy from ._to_asyncio import call_asyncio
lazy from ._to_trio import call

__all__ = ["AdminApp", "ask", "call", "call_asyncio", "enter", "iterate", "lifespan", "open_system"]
