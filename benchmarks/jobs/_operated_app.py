"""The app whose dashboard `_operators` measures."""

from actors import Backoff
from actors.app import App

app = App("bench")


@app.job(retries=0, capacity=10**7)
async def charge(text: str, fails: bool = False) -> None:
    if fails:
        raise ValueError(text)


@app.job(backoff=Backoff(86_400, max=86_400), capacity=10**7)
async def sync(text: str) -> None:
    raise ConnectionError(text)
