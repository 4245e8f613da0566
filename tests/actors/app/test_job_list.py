"""`Job.list` with several pages, and with arguments that another version of the job has stored."""

from dataclasses import dataclass

import pytest

from actors.app import App

pytestmark = pytest.mark.system


@dataclass
class Order:
    item: str


@pytest.fixture
def new_app(tmp_path):
    apps = []

    def create(url=f"sqlite:{tmp_path}/app.db"):
        apps.append(App("shop", url))
        return apps[-1]

    yield create
    for app in apps:
        app.disconnect()


@pytest.mark.parametrize(("count", "size"), [(0, 1), (199, 1), (200, 1), (401, 1), (3, 9_000_000)])
def test_a_list_has_every_job_wherever_its_pages_end(new_app, url, count, size):
    app = new_app(url)

    @app.job
    def store(text: str) -> None: ...

    ids = [store.enqueue_sync("x" * size) for _ in range(count)]
    assert [each.id for each in store.list_sync(limit=1000)] == ids[::-1]
    assert [each.id for each in store.list_sync(limit=200)] == ids[::-1][:200]


def test_an_argument_that_no_longer_fits_is_plain_data_and_the_others_keep_their_types(new_app):
    @new_app().job(name="ship")
    def old(order: Order, count: str, removed: int, note: str = None) -> None: ...  # noqa: RUF013

    @new_app().job(name="ship")
    def new(order: Order, count: int, note: str = None) -> None: ...  # noqa: RUF013

    old.enqueue_sync(Order("tea"), "two", 7, None)
    expected = {"order": Order("tea"), "count": "two", "removed": 7, "note": None}
    assert [each.arguments for each in (*old.list_sync(), *new.list_sync())] == [expected] * 2
