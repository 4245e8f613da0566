"""A browser for benchmarks and tests of pages: headless Chromium, driven over its DevTools protocol."""

from __future__ import annotations

import base64
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import trio
from trio_websocket import ConnectionClosed, WebSocketConnection, open_websocket_url

OPTIONS = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--disable-extensions", "--hide-scrollbars", "--mute-audio",
    "--disable-dev-shm-usage", "--remote-debugging-port=0", "--window-size=1280,800",
)  # fmt: skip

LARGEST = 64 << 20
"""Bytes of a message: a screenshot is one."""

KEYS = {"Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}


class NoBrowser(Exception):
    """There is none on this machine."""

    def __str__(self) -> str:
        return "there is no chromium: apt install chromium"


@contextmanager
def browser(folder: Path | None = None) -> Generator[str]:
    """A browser for the length of a block: the address at which it is driven. Its files are below `folder`. Raises
    `NoBrowser`."""
    program = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
    if program is None:
        raise NoBrowser
    place = Path(tempfile.mkdtemp(prefix="tenure-browser-", dir=folder))
    sandbox = ("--no-sandbox",) if os.geteuid() == 0 else ()
    process = subprocess.Popen(
        [program, *OPTIONS, *sandbox, f"--user-data-dir={place}", "about:blank"],
        env={**os.environ, "TMPDIR": str(place)},  # or else it leaves a folder behind
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        yield _address(process, place / "DevToolsActivePort")
    finally:
        os.killpg(process.pid, signal.SIGKILL)  # not waited for before: until then the id belongs to no one else
        process.wait()
        _remove(place)


def _remove(place: Path) -> None:
    """Remove the files of a browser, whose last processes may still be ending."""
    given_up = time.monotonic() + 10
    while place.exists() and time.monotonic() < given_up:
        shutil.rmtree(place, ignore_errors=True)
        time.sleep(0.01)


def _address(process: subprocess.Popen[bytes], file: Path) -> str:
    given_up = time.monotonic() + 60
    while True:
        assert process.poll() is None, "the browser has ended"
        assert time.monotonic() < given_up, "the browser does not start"
        lines = file.read_text().split() if file.exists() else []
        if len(lines) == 2:
            return f"ws://127.0.0.1:{lines[0]}{lines[1]}"
        time.sleep(0.01)


class Tab:
    """A tab of the browser. `problems` are all errors, warnings of the console and broken policies so far."""

    def __init__(self, connection: WebSocketConnection) -> None:
        self.problems: list[str] = []
        self._connection = connection
        self._session = ""
        self._serial = 0
        self._answers: dict[int, dict[str, Any]] = {}
        self._answered = trio.Condition()

    async def call(self, method: str, **parameters: object) -> dict[str, Any]:
        """A command of the protocol; what it answers."""
        self._serial += 1
        number = self._serial
        message: dict[str, Any] = {"id": number, "method": method, "params": parameters}
        if self._session:
            message["sessionId"] = self._session
        await self._connection.send_message(json.dumps(message))
        with trio.fail_after(30):
            async with self._answered:
                while number not in self._answers:
                    await self._answered.wait()
        answer = self._answers.pop(number)
        assert "error" not in answer, (method, answer)
        result: dict[str, Any] = answer["result"]
        return result

    async def listen(self) -> None:
        """Take what the browser says, until it has ended."""
        try:
            while True:
                message = json.loads(await self._connection.get_message())
                if "id" in message:
                    async with self._answered:
                        self._answers[message["id"]] = message
                        self._answered.notify_all()
                else:
                    self._note(message["method"], message["params"])
        except ConnectionClosed:
            pass

    def _note(self, event: str, details: dict[str, Any]) -> None:
        match event:
            case "Runtime.exceptionThrown":
                self.problems.append(json.dumps(details["exceptionDetails"]))
            case "Runtime.consoleAPICalled" if details["type"] in ("error", "warning", "assert"):
                self.problems.append(json.dumps(details["args"]))
            case "Log.entryAdded" if details["entry"]["level"] in ("error", "warning"):
                self.problems.append(f"{details['entry']['source']}: {details['entry']['text']}")
            case _:
                pass

    async def open(self) -> None:
        """Make the tab."""
        target = await self.call("Target.createTarget", url="about:blank")
        session = await self.call("Target.attachToTarget", targetId=target["targetId"], flatten=True)
        self._session = session["sessionId"]
        for domain in ("Runtime", "Log", "Page"):
            await self.call(f"{domain}.enable")

    async def go(self, url: str) -> None:
        """Open an address."""
        await self.call("Page.navigate", url=url)

    async def run(self, script: str) -> Any:
        """The value of an expression in the page."""
        answer = await self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    async def until(self, script: str, within: float = 40) -> Any:
        """Wait until an expression is true; its value."""
        with trio.move_on_after(within):
            while True:
                found = await self.run(script)
                if found:
                    return found
                await trio.sleep(0.02)
        raise AssertionError(f"never true: {script}; problems: {self.problems}")

    async def click(self, selector: str) -> None:
        """Click into the middle of an element, as a mouse does."""
        find = f"document.querySelector({json.dumps(selector)})"
        await self.until(find + " !== null")
        x, y = await self.run(
            f"(() => {{ const box = {find}.getBoundingClientRect();"
            " return [box.x + box.width / 2, box.y + box.height / 2] })()"
        )
        for kind in ("mousePressed", "mouseReleased"):
            await self.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    async def press(self, key: str) -> None:
        """Press a key: a character, or a name such as `ArrowDown`."""
        code = KEYS.get(key, ord(key[0]))
        text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
        kind = "keyDown" if text else "rawKeyDown"
        await self.call("Input.dispatchKeyEvent", type=kind, key=key, text=text, windowsVirtualKeyCode=code)
        await self.call("Input.dispatchKeyEvent", type="keyUp", key=key, windowsVirtualKeyCode=code)

    async def type(self, text: str) -> None:
        """Type a text where the cursor is."""
        await self.call("Input.insertText", text=text)

    async def resize(self, width: int, height: int, *, dark: bool = False, scale: float = 1) -> None:
        """Let it be a screen of that size, with light or dark colours."""
        await self.call(
            "Emulation.setDeviceMetricsOverride",
            width=width, height=height, deviceScaleFactor=scale, mobile=False,
        )  # fmt: skip
        colours = [{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}]
        await self.call("Emulation.setEmulatedMedia", features=colours)

    async def picture(self) -> bytes:
        """What it looks like, as PNG."""
        return base64.b64decode((await self.call("Page.captureScreenshot", format="png"))["data"])


@asynccontextmanager
async def open_tab(address: str) -> AsyncGenerator[Tab]:
    """A tab for the length of a block."""
    async with trio.open_nursery() as nursery, open_websocket_url(address, max_message_size=LARGEST) as connection:
        tab = Tab(connection)
        nursery.start_soon(tab.listen)
        await tab.open()
        try:
            yield tab
        finally:
            with trio.move_on_after(5, shield=True):  # it would go on, and slow down the others
                await tab.call("Page.close")
        nursery.cancel_scope.cancel()
