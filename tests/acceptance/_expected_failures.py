"""The scenarios that the product fails today. Delete a row when its rule is implemented."""

from __future__ import annotations

EXPECTED_FAILURES = {}
