"""Drive headless Chromium through the DevTools protocol, for benchmarks and tests."""

import base64
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

import trio
from trio_websocket import ConnectionClosed, WebSocketConnection, open_websocket_url

OPTIONS = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--disable-extensions", "--hide-scrollbars", "--mute-audio",
    "--disable-dev-shm-usage", "--remote-debugging-port=0", "--window-size=1280,800",
    "--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1",
)  # fmt: skip

MAX_BYTES = 64 << 20
"""Maximum DevTools message size, large enough for a screenshot."""

KEYS = {"Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}


class NoBrowser(Exception):
    """Chromium is not installed."""

    def __str__(self) -> str:
        return "Chromium is not installed: apt install chromium"


@contextmanager
def browser(folder: Path | None = None) -> Generator[str]:
    """Run a browser with its profile under `folder`, and yield its DevTools URL. Raises `NoBrowser`."""
    program = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
    if program is None:
        raise NoBrowser
    profile = Path(tempfile.mkdtemp(prefix="tenure-browser-", dir=folder))
    sandbox = ("--no-sandbox",) if os.geteuid() == 0 else ()
    process = subprocess.Popen(
        [program, *OPTIONS, *sandbox, f"--user-data-dir={profile}", "about:blank"],
        env={**os.environ, "TMPDIR": str(profile)},  # or else it leaves a folder behind
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        yield _address(process, profile / "DevToolsActivePort")
    finally:
        os.killpg(process.pid, signal.SIGKILL)  # before reaping, so that the group id cannot have been reused
        process.wait()
        _remove(profile)


def _remove(profile: Path) -> None:
    """Delete the profile, retrying while the browser's processes exit."""
    deadline = time.monotonic() + 10
    while profile.exists() and time.monotonic() < deadline:
        shutil.rmtree(profile, ignore_errors=True)
        time.sleep(0.01)


def _address(process: subprocess.Popen[bytes], file: Path) -> str:
    deadline = time.monotonic() + 60
    while True:
        assert process.poll() is None, "the browser exited during startup"
        assert time.monotonic() < deadline, "browser startup timed out"
        lines = file.read_text().split() if file.exists() else []
        if len(lines) == 2:
            return f"ws://127.0.0.1:{lines[0]}{lines[1]}"
        time.sleep(0.01)


class Navigated(Exception):
    """The tab has left its page before it could answer a command."""


class Tab:
    """A browser tab. `problems` collects exceptions, console warnings and policy violations."""

    def __init__(self, connection: WebSocketConnection) -> None:
        self.problems: list[str] = []
        self._connection = connection
        self._session = ""
        self._serial = 0
        self._answers: dict[int, dict[str, Any]] = {}
        self._answered = trio.Condition()

    async def call(self, method: str, **parameters: object) -> dict[str, Any]:
        """Send a DevTools command and return its result."""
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
        if "navigated or closed" in answer.get("error", {}).get("message", ""):
            raise Navigated(method)
        assert "error" not in answer, (method, answer)
        result: dict[str, Any] = answer["result"]
        return result

    async def listen(self) -> None:
        """Dispatch replies and events until the connection closes."""
        try:
            while True:
                message = json.loads(await self._connection.get_message())
                if "id" in message:
                    async with self._answered:
                        self._answers[message["id"]] = message
                        self._answered.notify_all()
                else:
                    self._record_event(message["method"], message["params"])
        except ConnectionClosed:
            pass

    def _record_event(self, event: str, details: dict[str, Any]) -> None:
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
        """Create the tab and attach to it."""
        target = await self.call("Target.createTarget", url="about:blank")
        session = await self.call("Target.attachToTarget", targetId=target["targetId"], flatten=True)
        self._session = session["sessionId"]
        for domain in ("Runtime", "Log", "Page"):
            await self.call(f"{domain}.enable")
        await self.call("Network.clearBrowserCookies")  # All ports of a host share them, and so would all tests.

    async def go(self, url: str) -> None:
        """Navigate to `url`."""
        await self.call("Page.navigate", url=url)

    async def run(self, script: str) -> Any:
        """Evaluate a JavaScript expression and return its value."""
        answer = await self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    async def until(self, script: str, within: float = 40) -> Any:
        """Poll an expression until it is truthy, and return its value."""
        with trio.move_on_after(within):
            while True:
                with suppress(Navigated):  # A reload is under way, so the next poll reads the new page.
                    if found := await self.run(script):
                        return found
                await trio.sleep(0.02)
        raise AssertionError(f"never true: {script}; problems: {self.problems}")

    async def click(self, selector: str) -> None:
        """Send a mouse click to the center of an element."""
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
        """Insert text at the cursor."""
        await self.call("Input.insertText", text=text)

    async def resize(self, width: int, height: int, *, dark: bool = False, scale: float = 1) -> None:
        """Set the viewport size and color scheme."""
        await self.call(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=scale,
            mobile=False,
        )
        colors = [{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}]
        await self.call("Emulation.setEmulatedMedia", features=colors)

    async def picture(self) -> bytes:
        """Return a PNG screenshot."""
        return base64.b64decode((await self.call("Page.captureScreenshot", format="png"))["data"])


@asynccontextmanager
async def open_tab(address: str) -> AsyncGenerator[Tab]:
    """Open a tab for the duration of the block."""
    async with trio.open_nursery() as nursery, open_websocket_url(address, max_message_size=MAX_BYTES) as connection:
        tab = Tab(connection)
        nursery.start_soon(tab.listen)
        await tab.open()
        try:
            yield tab
        finally:
            with trio.move_on_after(5, shield=True):  # an open tab would slow down later ones
                await tab.call("Page.close")
        nursery.cancel_scope.cancel()
