"""`python -m benchmarks.tubes._echo PORT`: a minimal Trio echo server, as a baseline."""

import sys

import trio


async def _echo(stream: trio.SocketStream) -> None:
    while data := await stream.receive_some(1 << 16):
        await stream.send_all(data)


async def _serve(port: int) -> None:
    await trio.serve_tcp(_echo, port, host="127.0.0.1")


if __name__ == "__main__":
    trio.run(_serve, int(sys.argv[1]))
