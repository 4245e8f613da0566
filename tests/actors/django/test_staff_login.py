"""The manual's recipe for the dashboard behind Django's staff login."""

import json
import signal

import pytest

from tests._ports import free_port
from tests.project.tutorial_runner import marked_blocks

pytestmark = pytest.mark.system

JOB = """
@app.job
def reset_password(link: str) -> None: ...
"""

LOG_IN = """
    import json
    from django.contrib.auth.models import User
    from django.test import Client

    jobs.reset_password.options(delay=3600).enqueue_sync("private-link")
    sessions = {}
    for name in "staff", "customer", "logout", "password", "inactive", "demoted":
        client = Client()
        client.force_login(User.objects.create(username=name, is_staff=name != "customer"))
        sessions[name] = client.cookies["sessionid"].value
    print(json.dumps(sessions))
"""

REVOKE = """
    from django.contrib.auth.models import User
    from django.test import Client

    client = Client()
    client.cookies["sessionid"] = {logout!r}
    client.logout()
    user = User.objects.get(username="password")
    user.set_password("another")
    user.save()
    User.objects.filter(username="inactive").update(is_active=False)
    User.objects.filter(username="demoted").update(is_staff=False)
"""


def test_only_active_staff_with_a_current_session_have_access(project):
    # The smoke tests collect this file without the HTTP client.
    from tests.actors.cli._worker_page import client_of, wait_until_ready

    (recipe,) = marked_blocks("test_only_active_staff_with_a_current_session_have_access")
    (project.folder / "shop/jobs.py").write_text(recipe + JOB)
    (project.folder / "shop/tasks.py").write_text("")
    contrib = [f"django.contrib.{name}" for name in ("contenttypes", "auth", "sessions")]
    project.settings["INSTALLED_APPS"] = [*contrib, "shop", "actors.django"]
    project.manage("migrate")
    sessions = json.loads(project.shell(LOG_IN)) | {"anonymous": "", "forged": "x" * 32}
    port = free_port()

    def has_access(session):
        headers = {"Host": "shop.example.com", **({"Cookie": f"sessionid={session}"} if session else {})}
        reads = "private-link" in client.get("/jobs/list.json", headers=headers).text
        acts = client.post("/jobs/pause", json={"job": "reset_password"}, headers=headers)
        assert acts.status_code == (200 if reads else 403)
        return reads

    with project.start("tenure_worker", "--page", str(port)) as worker, client_of(f"http://127.0.0.1:{port}") as client:
        wait_until_ready(worker, client)
        allowed = [name for name, session in sessions.items() if has_access(session)]
        assert allowed == ["staff", "logout", "password", "inactive", "demoted"]
        project.shell(REVOKE.format(**sessions))
        assert [name for name, session in sessions.items() if has_access(session)] == ["staff"]
        worker.signal(signal.SIGTERM)
        status, _, errors = worker.finish()
        assert (status, "authorize callback" in errors) == (0, False), errors
