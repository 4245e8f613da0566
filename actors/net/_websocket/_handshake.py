"""Read the request of a WebSocket client, and answer it here if it must not get an actor."""

from contextlib import suppress
from functools import partial
from http import HTTPStatus

import trio

from actors.net._closing import MAX_SILENCE, linger
from actors.net._streams import STREAM_ERRORS
from transport._websocket._handshake import BadRequestError, HealthCheck, RequestParser, UpgradeRequest, refusal
from transport._websocket._origins import is_allowed
lazy from actors.net._admission import ClientFactory
lazy from actors.net._client import ServerParts

from ._client import WebSocketClient
from ._origins import how_to_admit


async def begin_handshake(
    origins: frozenset[str], stream: trio.abc.Stream, peer: object, server: ServerParts
) -> ClientFactory | None:
    """Return what creates the client if its request is acceptable. That client then sends the response."""
    try:
        request = await _read_request(stream, peer, server)
    except BadRequestError as error:
        server.log.bad_request(peer, str(error))
        await _respond_and_close(stream, refusal(error.status, str(error)))
        return None
    if request is None:
        return None
    if isinstance(request, HealthCheck):
        await _respond_and_close(stream, request.response(is_ready=server.actor.system.service.runtime.ready))
        return None
    origin = request.headers.get("origin")
    if origin is None or is_allowed(origin, origins):
        return partial(WebSocketClient, request)
    server.log.origin_refused(peer, origin, how_to_admit(origin))
    await _respond_and_close(stream, refusal(HTTPStatus.FORBIDDEN, "the origin is not allowed"))
    return None


async def _read_request(
    stream: trio.abc.Stream, peer: object, server: ServerParts
) -> UpgradeRequest | HealthCheck | None:
    parser = RequestParser(server.limits.health_path)
    with trio.move_on_after(server.limits.handshake_timeout):
        with suppress(*STREAM_ERRORS):
            while data := await stream.receive_some():
                if (request := parser.feed(bytes(data))) is not None:
                    return request
        return None  # The client has left, as a check of the port does.
    server.log.handshake_timed_out(peer, "WebSocket")
    return None


async def _respond_and_close(stream: trio.abc.Stream, response: bytes) -> None:
    with trio.move_on_after(MAX_SILENCE), suppress(*STREAM_ERRORS):
        await stream.send_all(response)
        await linger(stream, MAX_SILENCE, lambda _: None)
