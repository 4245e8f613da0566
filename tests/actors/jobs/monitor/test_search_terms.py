"""A search selects only the jobs that the operator has named."""

from datetime import UTC, date, datetime
from decimal import Decimal
from types import SimpleNamespace

import pytest

from actors._jobs.monitor._view import Call, Search


def job(value, task):
    call = Call(task, [("value", value)])
    return SimpleNamespace(id="id", call=lambda: call, entity=None, error="", lock_key="user:bobby", unique_key="")


@pytest.mark.parametrize(
    ("text", "task", "is_found"),
    [
        ("shop.tasks.send", "shop.tasks.send", True),
        ("shop.tasks.send", "shop.tasks.send_reminder", False),
        ("shop.tasks.send", "old_shop.tasks.send", False),
        ("shop.tasks.send", "old.shop.tasks.send", False),
        ("shop.tasks", "shop.tasks.send", True),
        ("shop.tasks", "old.shop.tasks.send", True),
        ("shop.tasks", "shop.tasks_old.send", False),
        ("tasks.send", "shop.tasks.send", True),
        ("shop.tasks.send(value=1)", "shop.tasks.send", True),
        ("send", "shop.tasks.send_reminder", True),
        ("user:bobby", None, True),
        ("user:bob", None, False),
    ],
)
def test_name_matches_whole_words(text, task, is_found):
    assert Search([text]).matches(job(1, task)) == is_found


@pytest.mark.parametrize(
    ("text", "value", "is_found"),
    [
        ("example.com", "ada@example.com", True),
        ("example.com", "https://mail.example.com/a", True),
        ("example.com", "ada@example.community", False),
        ("@example.com", "ada@example.com", True),
        ("ada@example.com", "Ada <ada@example.com>.", True),
        ("ada@example.com", "grenada@example.com", False),
        ("ada@example.com", "ada@example.com.au", False),
        ("ada@example.com", "Reply to:\nada@example.com", True),
        ("ada@", "ada@example.com", True),
        ("2030-01-02T03:04:05+00:00", datetime(2030, 1, 2, 3, 4, 5, tzinfo=UTC), True),
        ("value=2030-01-02", date(2030, 1, 2), True),
        ("datetime(2030, 1, 2", [datetime(2030, 1, 2, tzinfo=UTC)], True),
        ("value=1.50", Decimal("1.50"), True),
    ],
)
def test_value_is_found_by_its_displayed_text(text, value, is_found):
    assert Search([text]).matches(job(value, None)) == is_found
