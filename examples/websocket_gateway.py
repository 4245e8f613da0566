"""The gateway of `examples.gateway` for WebSocket clients, with a chat page. Each message has one or more lines.

    python -m examples.websocket_gateway --port 7000    then open the chat page that it prints, in two tabs

Other clients connect to ws://127.0.0.1:7000/. Pages of other sites are refused.
"""

import sys
from pathlib import Path

import trio

if __name__ == "__main__" and not __package__:  # Started by its path, so Python cannot find the package `examples`.
    sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from actors import Call, Mailbox, Ref, System, handles
from actors.net import Connection, WebSocketConnection, listen
from examples.gateway import MAX_LINE, Hub, main, run_command, start_hub
from lifecycle import Budget

MAX_MESSAGE = 65536
"""Bytes."""

PAGE = Path(__file__).with_suffix(".html").read_bytes()


class Client(WebSocketConnection[bytes]):
    """Passes the lines of one client to the hub, and sends each line in its mailbox as a text message."""

    # The echoes of all the lines in a message wait here until `received` has returned.
    mailbox = Mailbox(limit=100_000, budget=Budget.root("lines", bytes=40_000_000), size=len)

    def __init__(self, hub: Ref[Call[Hub]]) -> None:
        self.hub = hub

    async def started(self) -> None:
        await self.hub.ask(Hub.join(self.context.ref))

    async def received(self, message: str | bytes) -> None:
        for line in (message.encode() if isinstance(message, str) else message).split(b"\n"):
            if len(line) >= MAX_LINE:
                self.close(1009, f"a line must be shorter than {MAX_LINE} bytes")
                return
            await run_command(self.hub, self.context.ref, line.removesuffix(b"\r"))

    @handles(bytes)
    async def push(self, line: bytes) -> None:
        await self.write(line.decode(errors="replace"))


class Page(Connection):
    """Answers any HTTP request with one page. In production, your web server does this."""

    def __init__(self, page: bytes) -> None:
        self.page = page

    async def received(self, line: bytes) -> None:
        if not line:  # the end of the headers
            await self.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/html; charset=utf-8\r\n\r\n" + self.page)
            self.context.stop()


async def serve(system: System, port: int) -> None:
    hub = await start_hub(system)
    listeners = await trio.open_tcp_listeners(port, host="127.0.0.1")
    page_listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    port, page_port = listeners[0].socket.getsockname()[1], page_listeners[0].socket.getsockname()[1]
    # Some client libraries send the server's own address as their origin.
    origins = [f"http://{host}:{each}" for host in ("127.0.0.1", "localhost") for each in (page_port, port)]
    await listen(system, listeners, Client, hub, name="server", max_frame=MAX_MESSAGE, origins=origins)
    await listen(system, page_listeners, Page, PAGE.replace(b"GATEWAY_PORT", b"%d" % port), name="page")
    print(f"listening on 127.0.0.1:{port}\nchat page: http://127.0.0.1:{page_port}/", flush=True)
    await system.wait_stopped()


if __name__ == "__main__":
    main(serve)
