"""The dashboard of `tenure run --page` behind a plain `proxy_pass`.

The browser uses a public name over HTTP, so it sends no `Sec-Fetch-Site` that would vouch for its requests.
"""

import pytest

from benchmarks.page._browser import open_tab
from tests._proxies import nginx
from tests.project.tutorial_runner import marked_blocks

from ..page._served import TOKEN, write_token
from ..page.test_jobs_in_browser import confirm, press, shows
from ._worker_page import SECRET, STAFF, client_of, worker

pytestmark = pytest.mark.system

LOGIN = "AdminApp(authorize=is_staff, hosts=['ops.test'])"


def location(upstream, prefix="/tenure/", host=None):
    (block,) = marked_blocks("test_the_live_view_and_the_actions_work_in_a_browser")
    block = block.replace("9100", str(upstream.base_url.port)).replace("/tenure/", prefix)
    return block if host is None else block.replace("}", f"proxy_set_header Host {host}; }}")


@pytest.mark.parametrize(
    ("admin", "prefix", "host"),
    [
        (LOGIN, "/", None),
        (LOGIN, "/tenure/", None),
        (LOGIN, "/", "$http_host"),
        (LOGIN, "/tenure/", "$host"),
        (None, "/", None),
        (None, "/tenure/", None),
        (None, "/tenure/", "$host"),
    ],
)
async def test_the_live_view_and_the_actions_work_in_a_browser(chromium, tmp_path, admin, prefix, host):
    name = "127.0.0.1" if host and not admin else "ops.test"
    with (
        worker(tmp_path, admin, "--admin-token-file", write_token(tmp_path)) as (_, upstream),
        nginx(tmp_path, location(upstream, prefix, host)) as port,
    ):
        async with open_tab(chromium) as tab:
            await tab.resize(1280, 800)
            await tab.go(f"http://{name}:{port}{prefix.rstrip('/')}")
            await press(tab, "#job-states [data-state=failed]")
            await shows(tab, "#job-list", "[redacted]")
            if admin:
                await tab.run("document.cookie = 'user=staff'")
            else:
                await press(tab, "#sign-in")
                await confirm(tab, TOKEN)
            await tab.until("document.querySelector('#redacted').hidden")
            await shows(tab, "#job-list", SECRET)
            await press(tab, "#job-list [data-action=discard]")
            await confirm(tab)
            await shows(tab, "#no-jobs", "No failed jobs.")
            assert await tab.run("document.body.dataset.link") == "live"
            assert [problem for problem in tab.problems if "Opener" not in problem] == []


def test_other_origins_and_rebound_names_cannot_use_a_login(tmp_path):
    with (
        worker(tmp_path, LOGIN) as (_, upstream),
        nginx(tmp_path, location(upstream, "/plain/") + location(upstream, "/host/", "$http_host")) as port,
        client_of(f"http://127.0.0.1:{port}") as client,
    ):

        def post(prefix, origin, **headers):
            headers = {**STAFF, "Host": f"ops.test:{port}", "Origin": f"http://{origin}", **headers}
            return client.post(f"/{prefix}/jobs/pause", json={"job": "charge"}, headers=headers).status_code

        own, rebound = f"ops.test:{port}", f"other.test:{port}"
        for prefix in "plain", "host":
            assert post(prefix, own, **{"Tenure-Host": own}) == 200
            for origin in "other.test", "ops.test:81", "localhost:81":
                assert post(prefix, origin) == 403
                assert post(prefix, origin, **{"X-Forwarded-Host": origin}) == 403
            assert post(prefix, own, **{"Tenure-Host": own, "Sec-Fetch-Site": "same-site"}) == 403
            asks = {"Origin": "http://ops.test:81", "Access-Control-Request-Headers": "tenure-host"}
            preflight = client.options(f"/{prefix}/jobs/pause", headers=asks)
            assert (preflight.is_success, "Access-Control-Allow-Origin" in preflight.headers) == (False, False)
        assert post("plain", rebound, Host=rebound, **{"Tenure-Host": rebound}) == 403
        assert post("host", rebound, Host=rebound, **{"Tenure-Host": rebound}) == 421
