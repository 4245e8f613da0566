"""A WebSocket chat with an entity per room. Open http://127.0.0.1:8000/ROOM in several windows."""

import asyncio
from contextlib import suppress
from dataclasses import asdict, dataclass

import uvicorn
from fastapi import FastAPI, Path, WebSocket, WebSocketDisconnect, responses

from actors import Call, handles, method
from actors.app import App
from actors.entities import Entity

PAGE = """<!doctype html><meta charset=utf-8><title>Chat</title><ol id=lines></ol>
<form onsubmit="say(this.line.value); this.reset(); return false"><input name=line maxlength=500 aria-label=Line></form>
<script>let socket, last = 0; const unsent = new Map();
function say(text, id = crypto.getRandomValues(new Uint32Array(4)).join()) {
  unsent.set(id, text); if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify({id, text})); }
(function connect() { socket = new WebSocket(location.origin.replace("http", "ws") + location.pathname);
  socket.onopen = () => unsent.forEach(say); socket.onclose = () => setTimeout(connect, 1000);
  socket.onmessage = ({data}) => { const {number, id, text} = JSON.parse(data); unsent.delete(id);
    const item = Object.assign(document.createElement("li"), {value: number, textContent: text});
    if (number > last) { last = number; lines.append(item); } }; })();</script>"""


@dataclass
class Line:
    id: str
    text: str
    number: int = 0


app = App("chat", store="sqlite:chat.db")
rooms = app.topic("rooms", Line)
api = FastAPI(lifespan=app.lifespan)
api.get("/{room:path}")(lambda room="": responses.HTMLResponse(PAGE) if room else responses.RedirectResponse("/lobby"))


@app.entity
class Room(Entity[Call["Room"] | Line, list[Line]]):
    @handles(Line)
    def say(self, line: Line) -> None:
        line.number = self.state[-1].number + 1 if self.state else 1
        self.state = [*self.state[-299:], line]
        self.publish(rooms, line)

    @method
    def history(self) -> list[Line]:
        return self.state


async def push(socket: WebSocket, room: str) -> None:
    with suppress(WebSocketDisconnect):
        async with rooms.subscribe(room) as lines:  # Subscribe first. The page drops the lines that it gets twice.
            for line in await app.ref(Room, room).ask(Room.history()):
                await socket.send_json(asdict(line))
            async for line in lines:
                await socket.send_json(asdict(line))
        await socket.close()  # It would have missed a line, so the page connects again.


@api.websocket("/{room:path}")
async def chat(socket: WebSocket, room: str = Path(max_length=100)) -> None:
    await socket.accept()
    async with asyncio.TaskGroup() as tasks:
        pushing = tasks.create_task(push(socket, room))
        async for said in socket.iter_json():  # The page repeats unconfirmed lines, which the ID makes harmless.
            await app.ref(Room, room).send(Line(said["id"], said["text"][:500]), request_id=said["id"])
        pushing.cancel()


if __name__ == "__main__":
    uvicorn.run(api)
