"""The assistant example under uvicorn, with its model in a real process."""

import asyncio
import json
import os
import signal

import httpx2
import pytest

from benchmarks.page._browser import open_tab
from tests._polling import wait_for
from tests.actors.aio._server import serving

from .programs import children_of

pytestmark = pytest.mark.system

LONG = "word " * 199


@pytest.fixture
def server(tmp_path):
    with serving("uvicorn", "examples.assistant:api", tmp_path) as server:
        yield server


def outcome(lines):
    """Return the text of an answer, and how it has ended."""
    *tokens, last = map(json.loads, lines)
    return "".join(event["token"] for event in tokens), last["end"]


def say(server, key, text):
    return outcome(server.client.post(f"/sessions/{key}/messages", json={"text": text}).iter_lines())


def history(server, key):
    return [(turn["answer"], turn["end"]) for turn in server.client.get(f"/sessions/{key}").json()]


def crowd(server, texts, meanwhile=lambda: None):
    """Send each text in a session of its own, and call `meanwhile` when every request has its response headers."""

    async def talk(client, key, text):
        async with client.stream("POST", f"/sessions/{key}/messages", json={"text": text}) as response:
            lines = response.aiter_lines()
            first = [await anext(lines)] if key == 0 else []
            if await everyone.wait() == 0:
                meanwhile()
            return outcome(first + [line async for line in lines])

    async def main():
        limits = httpx2.Limits(max_connections=None, max_keepalive_connections=0)
        async with httpx2.AsyncClient(
            base_url=server.client.base_url, limits=limits, timeout=60, trust_env=False
        ) as client:
            return await asyncio.gather(*(talk(client, key, text) for key, text in enumerate(texts)))

    everyone = asyncio.Barrier(len(texts))
    return asyncio.run(main())


def test_each_key_has_its_own_conversation(server):
    text = "Grüße,\r\n\t世界 \0 😀"
    assert say(server, "a", text) == (f"Message 1 was: {text}", "complete")
    assert say(server, "a", "two") == ("Message 2 was: two", "complete")
    assert say(server, "b", "one") == ("Message 1 was: one", "complete")
    assert [len(history(server, key)) for key in "abc"] == [2, 1, 0]


def test_bad_requests_are_refused_and_change_nothing(server):
    bodies = [b"", b"{", b"[]", b'{"text": 3}', b'{"text": ""}', rb'{"text": "\ud800"}', b'{"text": "\xff"}']
    for body in [*bodies, json.dumps({"text": "x" * 1001})]:
        response = server.client.post(
            "/sessions/a/messages", content=body, headers={"content-type": "application/json"}
        )
        assert response.status_code in (400, 422), body
    assert server.client.post("/sessions/a/messages", json={"text": "x" * 30_000}).status_code == 413
    assert server.client.post(f"/sessions/{'k' * 101}/messages", json={"text": "hi"}).status_code == 422
    assert server.client.post("/sessions/unknown/stop").status_code == 204
    assert say(server, "a", "hi") == ("Message 1 was: hi", "complete")
    assert "Traceback" not in server.log()


def test_a_stop_or_a_disconnect_ends_only_the_running_answer(server):
    with server.client.stream("POST", "/sessions/a/messages", json={"text": LONG}) as response:
        lines = response.iter_lines()
        first = next(lines)
        server.client.post("/sessions/a/stop").raise_for_status()
        stopped = outcome([first, *lines])
    assert stopped[1] == "stopped"
    with server.client.stream("POST", "/sessions/a/messages", json={"text": LONG}) as response:
        next(response.iter_lines())
    assert say(server, "a", "hi") == ("Message 3 was: hi", "complete")
    first, second, _ = history(server, "a")
    assert (first, second[1]) == (stopped, "disconnected")
    assert "Traceback" not in server.log()


def test_a_killed_model_fails_the_running_answers_and_keeps_the_sessions(server):
    (model,) = children_of(server.process.pid)
    answers = crowd(server, [LONG] * 30, lambda: os.kill(model, signal.SIGKILL))
    assert answers[0][1] == "the model failed"
    for key, (text, end) in enumerate(answers):  # A request that had not reached the model is answered by the next.
        assert end == "the model failed" or (text, end) == (f"Message 1 was: {LONG.strip()}", "complete")
        assert history(server, key) == [(text, end)]
    assert say(server, 0, "again") == ("Message 2 was: again", "complete")


@pytest.mark.parametrize("clients", [30, 300])
def test_sigterm_under_load_finishes_every_answer(server, clients):
    (model,) = children_of(server.process.pid)
    texts = [f"client {number}" + " word" * 20 for number in range(clients)]
    answers = crowd(server, texts, server.process.terminate)
    assert answers == [(f"Message 1 was: {text}", "complete") for text in texts]
    assert server.process.wait(30) in (0, -signal.SIGTERM)
    wait_for(lambda: not os.path.exists(f"/proc/{model}"))
    assert "Application shutdown complete" in server.log()
    assert not any(word in server.log() for word in ("Traceback", "WARNING", "NOT HEALTHY"))


async def test_the_page_shows_markup_as_text_and_says_why_an_answer_has_ended(server, chromium):
    async def send(text):
        await tab.until("document.getElementById('send')?.disabled === false")
        await tab.run(f"document.getElementById('text').value = {json.dumps(text)}")
        await tab.run("document.getElementById('send').click()")

    def last(kind):
        return f"document.querySelector('article:last-child .{kind}')?.textContent"

    markup = "<img src=x onerror=alert(1)> <b>bold</b> &amp;"
    shown = "[...document.querySelectorAll('p')].map(each => each.textContent)"
    async with open_tab(chromium) as tab:
        await tab.go(str(server.client.base_url))
        await send(markup)
        await send(LONG)
        await tab.until(last("answer"))
        await tab.run("document.getElementById('halt').click()")
        await tab.until(f"{last('end')} === '(stopped)'")
        before = await tab.run(shown)
        assert before[:3] == [markup, f"Message 1 was: {markup}", ""]
        await tab.go(str(server.client.base_url.join("/?again")))
        assert await tab.until(f"location.search && {last('end')} && {shown}") == before
        assert await tab.run("document.querySelectorAll('img, b').length") == 0
        await send(LONG)
        await tab.until(last("answer"))
        server.kill()
        await tab.until(f"{last('end')} === '(the connection was lost)'")
