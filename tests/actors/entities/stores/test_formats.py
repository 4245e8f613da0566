"""Stores of each format open whole and accept writes. test_cli.py covers the export format."""

import shutil

import pytest

from tests._postgres import sql
from tests.actors.entities.stores._data import assert_holds_sample, sample, sample_2, write
from tools.conformance import ROOT


@pytest.fixture(params=["sqlite", "postgres"])
def url(request, tmp_path, version):
    fixtures = ROOT / f"tests/formats/entities-{version}"
    if request.param == "sqlite":
        return f"sqlite:{shutil.copy(fixtures / 'shop.db', tmp_path)}?timeout=60"
    url = request.getfixturevalue("postgres_url")
    sql(url, (fixtures / "postgres.sql").read_bytes())
    return url


@pytest.mark.parametrize(("version", "expected"), [(1, sample), (2, sample_2)])
async def test_stored_format(url, expected):
    await assert_holds_sample(url, sample=expected)
    assert min((await write(url, expected(8))).values()) > 2
    await assert_holds_sample(url, sample=expected)
