"""Python 3.12.3 warns about numbered SQLite placeholders, which fails a program that turns warnings into errors."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.consistency

ROOT = Path(__file__).parents[2]


def test_no_statement_has_a_numbered_placeholder():
    files = [file for package in ("actors", "leases") for file in (ROOT / package).rglob("*.py")]
    assert files
    assert [str(file) for file in files if re.search(r"\?\d", file.read_text(encoding="utf-8"))] == []
