"""Wagtail, which enqueues tasks inside its own transactions, with the manual's settings, a web server and a worker."""

import json
import re
import signal
import subprocess
import sys
import tomllib
import venv
import zlib
from contextlib import contextmanager

import httpx2
import pytest
import uv

from tests._missing import skip_or_fail
from tests._polling import wait_for
from tests._ports import free_port
from tests._subprocess import ROOT, TIMEOUT, Child, environment
from tests._temp_dirs import filled_once
from tests.actors.django.conftest import database_settings
from tests.examples.programs import is_listening
from tests.project.tutorial_runner import File, steps

pytestmark = pytest.mark.system

WAGTAIL = ["wagtail==8.1.1", "django>=6.1.3,<6.2"]
PAGES, ROUNDS = 10, 3
PASSWORD = "only-for-this-test"

OFFLINE = """
import sys

WAGTAIL_ENABLE_UPDATE_CHECK = False
WAGTAIL_GRAVATAR_PROVIDER_URL = None
WAGTAILEMBEDS_FINDERS = []
WAGTAILADMIN_BASE_URL = "http://127.0.0.1"
MAILERS = {"default": {"BACKEND": "django.core.mail.backends.dummy.EmailBackend"}}


def refuse_other_hosts(event, arguments):
    if event == "socket.getaddrinfo" and arguments[0] != "127.0.0.1":
        print("Refused an outside request:", arguments, file=sys.stderr)
        raise PermissionError(arguments)


sys.addaudithook(refuse_other_hosts)
"""


@pytest.fixture(scope="module")
def python():
    """The interpreter of a cached environment with Wagtail and Tenure's dependencies."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    requirements = [*WAGTAIL, *project["dependencies"], *project["optional-dependencies"]["postgres"]]

    def install(folder):
        venv.create(folder, symlinks=True)
        command = [uv.find_uv_bin(), "pip", "install", "--no-cache", "--python", folder, *requirements]
        done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        if done.returncode:
            skip_or_fail(f"Wagtail cannot be installed: {done.stderr}")

    checksum = zlib.crc32(repr([sys.version, requirements]).encode())
    return filled_once(ROOT / f"build/wagtail-{checksum:08x}", install) / "bin/python"


def documented_settings(url):
    """Return what the manual appends to the settings, for the PostgreSQL database at `url`, or else for SQLite."""
    files = [each for each in steps(ROOT / "docs/howto/django.md") if isinstance(each, File)]
    first, *later = (each.text for each in files if each.name == "shop/settings.py")
    common, for_sqlite = first.split("# Only on SQLite")
    return common + (f"DATABASES['default'] = {database_settings(url)!r}\n" if url else for_sqlite) + "".join(later)


class Site:
    """The project that `wagtail start` creates."""

    def __init__(self, python, folder, url):
        self.python, self.folder = python, folder
        self.run("-m", "wagtail.bin.wagtail", "start", "shop", ".")
        (folder / "shop/jobs.py").write_text("from actors.app import App\n\napp = App('shop')\n")
        with (folder / "shop/settings/base.py").open("a") as file:
            file.write(OFFLINE + documented_settings(url))
            if url:  # Wagtail's search needs it.
                file.write("INSTALLED_APPS += ['django.contrib.postgres']\n")
        self.run("manage.py", "migrate")
        self.run("manage.py", "createsuperuser", "--noinput", "--username", "editor", "--email", "editor@example.com")

    def start(self, *arguments):
        inherited = {name: value for name, value in environment().items() if not name.startswith("TENURE_")}
        variables = inherited | {"PYTHONPATH": str(ROOT), "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
        return Child("-W", "ignore", *arguments, python=self.python, cwd=self.folder, env=variables)

    def run(self, *arguments):
        with self.start(*arguments) as child:
            status, output, errors = child.finish(240)
        assert status == 0, output + errors
        return output

    def tasks(self, *arguments):
        return json.loads(self.run("manage.py", "tenure_jobs", "django.default", *arguments, "--json"))


class Editor:
    """Uses the admin's forms, as a browser does."""

    def __init__(self, client):
        self.client = client

    def submit(self, path, **fields):
        """Return the address to which the form redirects, as it does only after a success."""
        self.client.get(path).raise_for_status()
        response = self.client.post(path, data={**fields, "csrfmiddlewaretoken": self.client.cookies["csrftoken"]})
        assert response.status_code == 302, f"{path}: {response.status_code}"
        return response.headers["location"]

    def fill_in(self, path, slug, title, **buttons):
        comments = {"comments-TOTAL_FORMS": 0, "comments-INITIAL_FORMS": 0}
        return self.submit(path, slug=slug, title=title, **comments, **buttons)

    def search(self, text):
        """Return the addresses of the published pages that the site's search finds."""
        page = self.client.get("/search/", params={"query": text}).raise_for_status()
        return re.findall(r'<h4><a href="([^"]*)"', page.text)


@contextmanager
def logged_in(site):
    port = free_port()
    with (
        site.start("manage.py", "runserver", f"127.0.0.1:{port}", "--noreload") as server,
        httpx2.Client(base_url=f"http://127.0.0.1:{port}", timeout=TIMEOUT, trust_env=False) as client,
    ):
        wait_for(lambda: is_listening(port), describe=lambda: "".join(server.errors))
        editor = Editor(client)
        editor.submit("/admin/login/", username="editor", password=PASSWORD)
        yield editor
    assert not re.search("Traceback|outside request", "".join(server.errors)), "".join(server.errors)


@pytest.mark.parametrize("database", ["sqlite", "postgresql"])
def test_edits_fail_no_request_and_no_task_and_the_search_finds_each_new_text(python, database, tmp_path, request):
    url = request.getfixturevalue("postgres").create_database() if database == "postgresql" else None
    site = Site(python, tmp_path, url)
    with site.start("manage.py", "tenure_worker") as worker, logged_in(site) as editor:
        wait_for(lambda: "django.default" in "".join(worker.errors), describe=lambda: "".join(worker.errors))
        slugs = [f"page{number}" for number in range(PAGES)]
        forms = {slug: editor.fill_in("/admin/pages/add/home/homepage/3/", slug, "Draft") for slug in slugs}
        for edit in range(ROUNDS):
            # The requests follow each other without a pause, so they overlap with the tasks of earlier ones.
            titles = {slug: f"edit{edit}of{slug}" for slug in slugs}
            for slug, title in titles.items():
                editor.fill_in(forms[slug], slug, title, **{"action-publish": "action-publish"})
            for slug, title in titles.items():
                wait_for(
                    lambda slug=slug, title=title: editor.search(title) == [f"/{slug}/"],
                    describe=lambda title=title: f"the search does not find {title}",
                    poll=0.2,
                )
        wait_for(lambda: not any(map(site.tasks()[0].get, ("backlog", "running"))))
        worker.signal(signal.SIGTERM)
        status, _, log = worker.finish()
    assert status == 0, log
    assert not re.search("Traceback|database is locked|outside request", log), log
    assert site.tasks()[0]["failed"] == 0
    assert len(site.tasks("--list", "succeeded")["jobs"]) >= PAGES * ROUNDS
