"""Which imports stop a command, and which get only a warning."""

import signal

import pytest

from .test_django import on_sqlite

pytestmark = [pytest.mark.system, on_sqlite]


def add_application(project, place, source):
    (folder := project.folder / place).mkdir(parents=True)
    (folder / "__init__.py").touch()
    (folder / "tasks.py").write_text(source)
    project.variables["PYTHONPATH"] = str(folder.parent)
    project.settings["INSTALLED_APPS"] = ["django.contrib.contenttypes", folder.name, "shop", "actors.django"]


def use_a_child(project):
    options = {"app": "shop.jobs.app", "queues": {"child": {"process": True}}}
    project.settings["TASKS"] = {"default": {"BACKEND": "actors.django.TaskBackend", "QUEUES": [], "OPTIONS": options}}


@pytest.mark.parametrize(
    ("place", "source"),
    [("library", "import absent_queue"), ("site-packages/library", "import actors; raise OSError('absent_queue')")],
)
def test_an_unusable_module_of_a_library_is_skipped(project, place, source):
    add_application(project, place, source)
    use_a_child(project)
    project.manage("migrate")
    project.shell("tasks.say.using(queue_name='child').enqueue('ran')")
    assert "django.child" in project.manage("tenure_jobs")
    with project.start("tenure_worker") as worker:
        assert worker.read_line().startswith("said ran")
        worker.signal(signal.SIGTERM)
        [warning] = [line for line in worker.finish()[2].splitlines() if "library.tasks" in line]
    assert "absent_queue" in warning


@pytest.mark.parametrize("source", ["import absent\nfrom shop.jobs import app\n@app.job\ndef work(): ...", "absent"])
def test_a_broken_module_of_the_project_stops_the_worker_but_not_migrate(project, source):
    add_application(project, "billing", source)
    project.manage("migrate")
    assert "'absent'" in project.manage("tenure_worker", status=1)


@pytest.mark.parametrize("queue", ["any", "child"])
def test_a_task_in_any_queue_can_import_call_and_enqueue_a_late_job(project, queue):
    use_a_child(project)
    (project.folder / "shop/late.py").write_text("from shop.jobs import app\n@app.job\ndef late(): return 7\n")
    with (project.folder / "shop/tasks.py").open("a") as file:
        file.write(
            "@task(takes_context=True)\ndef lazy(context):\n    from shop.late import late\n    late.enqueue_sync()\n"
            "    print(late(), context.task_result.task.queue_name, flush=True)\n"
        )
    id = project.shell(f"print(tasks.lazy.using(queue_name={queue!r}).enqueue().id)").strip()
    with project.start("tenure_worker") as worker:
        assert worker.read_line().split() == ["7", queue]
        worker.signal(signal.SIGTERM)
        assert "late was registered after app 'shop' had started" in worker.finish()[2]
    code = (
        f"from shop.late import late; print(tasks.lazy.get_result({id!r}).task.queue_name, late.list_sync()[0].state)"
    )
    assert project.shell(code).split() == [queue, "waiting"]


@pytest.mark.parametrize("name", ["leases", "lifecycle", "transport"])
def test_a_shadowing_application_is_named(project, name):
    add_application(project, name, "")
    error = project.manage("check", status=1).splitlines()[-1]
    assert f"{project.folder / name / '__init__.py'} shadows Tenure's package" in error
