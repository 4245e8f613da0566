"""A chat service on FastAPI that streams answers from a stand-in model, with a stop button and a session for each key.

`python -m examples.assistant`, then open http://127.0.0.1:8000.

An answer is a series of JSON lines: one for each token, and a last one that says how it has ended. Conversations exist
only in memory, so a restart or an idle hour forgets them.
"""

import re
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import fastapi
import trio
import uvicorn
from fastapi import Body, Depends, FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import FileResponse, PlainTextResponse

from actors import Actor, ActorError, Call, Child, PerKey, Ref, System, aio, keep_restarting, method
from actors.node import in_process

MAX_ANSWER_SECONDS = 60


@dataclass
class Turn:
    question: str
    answer: str = ""
    end: str = "running"


class IncompleteError(Exception):
    """An answer has ended early, for the given reason."""


class Model(Actor):
    """Stands in for a language model. It has a process of its own, so a crash of its native code ends no session."""

    @method(concurrent=100, ahead=16)
    async def complete(self, questions: list[str]) -> AsyncIterator[str]:
        for token in re.findall(r"\s*\S+", f"Message {len(questions)} was: {questions[-1]}"):
            await trio.sleep(0.03)
            yield token


class Session(Actor):
    """One conversation. It gives one answer at a time."""

    def __init__(self, key: str, model: Ref[Call[Model]]) -> None:
        self.model = model
        self.turns = deque[Turn](maxlen=100)
        self.answering = trio.CancelScope()

    @method(concurrent=1, raises=IncompleteError)  # Without `concurrent`, `stop` would wait until the answer has ended.
    async def say(self, text: str) -> AsyncIterator[str]:
        self.turns.append(turn := Turn(text))
        self.answering = trio.CancelScope()
        request = Model.complete([each.question for each in self.turns])
        try:
            # The timeout also counts the time at the `yield`, so a client that stops reading cannot hold the model.
            with trio.fail_after(MAX_ANSWER_SECONDS), self.answering:
                async with self.model.stream(request) as tokens:
                    async for token in tokens:
                        turn.answer += token
                        yield token  # noqa: ASYNC119 (a streaming method may yield anywhere)
            turn.end = "stopped" if self.answering.cancelled_caught else "complete"
        except trio.TooSlowError:
            turn.end = "timed out"
        except ActorError:
            turn.end = "the model failed"
        finally:
            if turn.end == "running":  # The client has left, which cancels this method.
                turn.end = "disconnected"
        if turn.end != "complete":
            raise IncompleteError(turn.end)

    @method
    def stop(self) -> None:
        self.answering.cancel()

    @method
    def history(self) -> list[Turn]:
        return list(self.turns)


@asynccontextmanager
async def setup(system: System) -> AsyncGenerator[dict[str, object]]:
    models = await system.supervise(keep_restarting(), name="models")
    model = await models.start(Child(in_process(Model), name="model"))
    yield {"sessions": await system.per_key(Session, model, name="sessions", idle_timeout=3600)}


async def get_sessions(request: Request) -> PerKey[str, Call[Session]]:
    sessions: PerKey[str, Call[Session]] = request.state.sessions
    return sessions


Sessions = Annotated[PerKey[str, Call[Session]], Depends(get_sessions)]
Key = Annotated[str, fastapi.Path(max_length=100)]
Text = Annotated[str, Body(embed=True, min_length=1, max_length=1000)]

api = FastAPI(lifespan=aio.lifespan(setup), max_body_size=20_000)


@api.exception_handler(RequestValidationError)
async def explain(request: Request, error: RequestValidationError) -> PlainTextResponse:
    """Name the problem without repeating the input, which may be huge or not valid Unicode."""
    return PlainTextResponse("; ".join(problem["msg"] for problem in error.errors()), 422)


@api.get("/")
async def page() -> FileResponse:
    return FileResponse(Path(__file__).with_suffix(".html"))


@api.get("/sessions/{key}")
async def history(sessions: Sessions, key: Key) -> list[Turn]:
    return await aio.call(sessions.ask(key, Session.history())) if key in sessions else []


@api.post("/sessions/{key}/messages")
async def say(sessions: Sessions, key: Key, text: Text) -> AsyncIterator[dict[str, str]]:
    end = "complete"
    try:
        async with sessions.stream(key, Session.say(text)) as tokens:
            async for token in tokens:
                yield {"token": token}  # noqa: ASYNC119 (the block of a stream has no task or cancel scope)
    except IncompleteError as error:
        end = str(error)
    except ActorError:  # For example, there are too many sessions. The status code has been sent already.
        end = "the service is unavailable"
    yield {"end": end}


@api.post("/sessions/{key}/stop", status_code=204)
async def stop(sessions: Sessions, key: Key) -> None:
    if key in sessions:
        await aio.call(sessions.ask(key, Session.stop()))


if __name__ == "__main__":
    uvicorn.run(api)
