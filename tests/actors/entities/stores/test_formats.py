"""Stores written in format 1 open whole and accept writes. test_cli.py covers the export format."""

from __future__ import annotations

import shutil

import pytest

from tests._postgres import sql
from tests.actors.entities.stores._data import assert_holds_sample, sample, write
from tools.conformance import ROOT

FIXTURES = ROOT / "tests/formats/entities-1"


@pytest.fixture(params=["sqlite", "postgres"])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:{shutil.copy(FIXTURES / 'shop.db', tmp_path)}?timeout=60"
    url = request.getfixturevalue("postgres_url")
    sql(url, (FIXTURES / "postgres.sql").read_bytes())
    return url


async def test_format_1(url):
    await assert_holds_sample(url)
    assert min((await write(url, sample(8))).values()) > 2
    await assert_holds_sample(url)
