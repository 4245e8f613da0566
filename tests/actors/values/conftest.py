"""Fixtures for the tests of stored values."""

import inspect

import pytest

from actors.app import App
from actors.testing import eventually


@pytest.fixture
def deliver(autojump_clock, monkeypatch):
    """Enqueue a value for a parameter of type `kind`, and return what the job receives."""
    monkeypatch.delenv("TENURE_STORE", raising=False)

    async def deliver(kind, value):
        app, received = App("shop", "embedded:"), []

        async def record(body):
            received.append(body)

        parameter = inspect.Parameter("body", inspect.Parameter.POSITIONAL_OR_KEYWORD, annotation=kind)
        record.__signature__ = inspect.Signature([parameter])
        job, refusal = app.job(record, retries=0), None
        async with app.open():
            try:
                await job.enqueue(value)
                await eventually(lambda: received)
            except TypeError as error:
                refusal = error
        if refusal is not None:
            raise refusal
        return received[0]

    return deliver
