"""A job table on each store."""

import pytest

from tests.leases.conftest import _run_virtual

from ._table import STORES, open_table


@pytest.fixture(params=STORES)
def table_url(request):
    return url_of(request, request.param)


def url_of(request, store):
    """Return the URL of an empty store. `embedded:` runs on the virtual clock, which stands still between calls."""
    if store == "memory":
        request.node.add_marker(pytest.mark.trio(run=_run_virtual), append=False)
        return "embedded:"
    if store == "sqlite":
        return f"sqlite:{request.getfixturevalue('tmp_path')}/state.db?timeout=60"
    return request.getfixturevalue("postgres_schema")


@pytest.fixture
async def table(table_url):
    async with open_table(table_url) as opened:
        yield opened
