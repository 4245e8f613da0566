"""`tenure run --page` generates an admin token if no client could sign in otherwise."""

import os
import pty
import re
import signal
import stat
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from actors.cli import main
from benchmarks.page._browser import open_tab
from tests._polling import wait_for
from tests._subprocess import TIMEOUT, environment, start

from ..page._served import TOKEN, write_token
from ..page.test_jobs_in_browser import confirm, press, shows
from ._worker_page import SECRET, SOURCE, worker

pytestmark = pytest.mark.system


@contextmanager
def link_on_a_terminal(folder, *options):
    """Run the app with a terminal as its standard error, and yield the link that it prints."""
    (folder / "shop.py").write_text(SOURCE.format(admin=None, secret=SECRET))
    ours, theirs = pty.openpty()
    command = "-m", "actors.cli", "run", "shop:app", "--page", "0", "--log-level", "critical", *options
    with (
        start(*command, cwd=folder, env=environment(), stdout=subprocess.DEVNULL, stderr=theirs) as process,
        open(ours) as terminal,
    ):
        os.close(theirs)
        try:
            yield re.fullmatch(r"tenure run: dashboard at (\S+)\n", terminal.readline())[1]
        finally:
            process.terminate()
            process.wait(TIMEOUT)


async def test_printed_link_signs_in_and_the_sign_in_survives_a_reload(chromium, tmp_path):
    with link_on_a_terminal(tmp_path) as link:
        url, token = link.split("#token=")
        async with open_tab(chromium) as tab, open_tab(chromium) as stranger:
            await stranger.go(f"{url}#jobs?state=failed")
            await shows(stranger, "#job-list", "charge([redacted])")
            await shows(stranger, "#redacted", "Sign in")
            await tab.call("Page.bringToFront")
            await tab.go(link)
            await press(tab, "#job-states [data-state=failed]")
            await shows(tab, "#job-list", SECRET)
            assert token not in str(await tab.call("Page.getNavigationHistory")).replace(
                f"'userTypedURL': '{link}'", ""
            )
            await tab.run("window.isOld = true")
            await tab.call("Page.reload")
            await tab.until("!window.isOld")
            await shows(tab, "#job-list", SECRET)
            await press(tab, "#job-list [data-action=discard]")
            await confirm(tab)
            await shows(tab, "#no-jobs", "No failed jobs.")
            assert await stranger.run("document.querySelector('#redacted').hidden") is False
            assert tab.problems == []


async def test_new_link_replaces_a_stale_or_malformed_token_in_an_open_tab(chromium, tmp_path):
    with link_on_a_terminal(tmp_path) as link:
        async with open_tab(chromium) as tab:
            for stale in "the-token-of-an-earlier-run", "%E2%82%AC%0A%":
                await tab.go(f"{link.partition('=')[0]}={stale}")
                await shows(tab, "#redacted", "Sign in")
                await tab.go(link)
                await tab.until("document.querySelector('#redacted').hidden && location.hash === ''")
            assert await tab.run("document.querySelector('#detail').hidden")


def test_your_own_token_is_never_printed(tmp_path):
    with link_on_a_terminal(tmp_path, "--admin-token-file", str(write_token(tmp_path))) as link:
        assert TOKEN not in link
        assert "#" not in link


@pytest.mark.parametrize("admin", [None, "AdminApp(hosts=['ops.test'])"])
def test_log_gets_only_the_path_of_a_private_file_that_ends_with_the_process(tmp_path, capsys, admin):
    with worker(tmp_path, admin) as (child, client):
        file = Path(re.search(r"admin token in (.+)", "".join(child.errors))[1])
        token = file.read_text().strip()
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        assert SECRET not in client.get("/jobs/list.json").text
        assert client.post("/jobs/pause", json={"job": "charge"}).status_code == 401
        assert SECRET in client.get("/jobs/list.json", headers={"Tenure-Token": token}).text
        tree = ["tree", str(client.base_url), "--admin-token-file", str(file)]
        wait_for(lambda: main(tree) == 0 and SECRET in capsys.readouterr().out)
        child.signal(signal.SIGTERM)
        status, output, errors = child.finish()
    assert (status, token in output + errors, file.exists()) == (0, False, False)


def test_no_token_is_generated_beside_an_authorize_function(tmp_path):
    with worker(tmp_path, "AdminApp(authorize=is_staff)") as (child, _):
        assert "admin token" not in "".join(child.errors)


def test_without_a_writable_directory_the_dashboard_runs_redacted(tmp_path):
    with worker(tmp_path, "setattr(__import__('tempfile'), 'tempdir', 'missing')") as (child, client):
        assert "--admin-token-file" in "".join(child.errors)
        reply = client.get("/jobs/list.json")
        assert ("charge" in reply.text, SECRET in reply.text) == (True, False)
