"""A store that cannot be opened is reported once, by its error."""

import pytest
import trio
import trio.testing

from actors import open_system
from actors.app import App
from actors.mq import open_channels
from leases import LeasesError, open_store
from lifecycle import RuntimeConfig, open_runtime


async def open_app(url):
    app = App("shop", store=url)
    app.job(lambda: None, name="ping")
    async with app.open():
        pass


async def open_in_system(url):
    async with open_system() as system, open_channels("embedded:", payload=url, system=system):
        pass


@pytest.mark.parametrize("opener", [open_app, open_in_system])
@pytest.mark.parametrize("url", ["sqlit:shop.db", "sqlite:{}/missing/shop.db"])
async def test_no_shutdown_report_precedes_the_error(opener, url, tmp_path, caplog):
    with pytest.raises(LeasesError) as caught:
        await opener(url.format(tmp_path))
    assert caplog.messages == []
    assert not caught.value.report.is_healthy()


async def test_a_report_with_another_problem_is_logged(caplog):
    async def fail_in_cleanup():
        try:
            await trio.sleep_forever()
        finally:
            raise OSError

    with pytest.raises(ExceptionGroup):
        async with open_runtime(RuntimeConfig(signals=False)) as context:
            context.group.start_soon(fail_in_cleanup)
            await trio.testing.wait_all_tasks_blocked()
            async with open_store("sqlit:shop.db"):
                pass
    assert "NOT HEALTHY" in caplog.text


async def test_the_report_of_a_later_store_error_is_logged(caplog):
    with pytest.raises(LeasesError):
        async with open_system(), open_store("embedded:") as store:
            await store.revoke(1)
    assert "NOT HEALTHY" in caplog.text
