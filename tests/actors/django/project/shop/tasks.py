import builtins
import os
import time
from importlib import import_module

from django.apps import apps
from django.contrib.contenttypes.models import ContentType

PACKAGE = "django_tasks" if apps.is_installed("django_tasks") else "django.tasks"
task = import_module(PACKAGE).task


@task
def echo(*args, **kwargs):
    return args, kwargs


@task
async def echo_async(*args, **kwargs):
    return args, kwargs


@task
def fail(name):
    raise getattr(builtins, name)("as requested")


@task
def return_a_set():
    return {1}


@task(takes_context=True)
def succeed_on(context, attempt):
    assert context.attempt == attempt
    return context.task_result.id, context.task_result.status, len(context.task_result.errors)


@task
def count():
    return ContentType.objects.filter(app_label="test").count()


@task
async def count_async():
    return await ContentType.objects.filter(app_label="test").acount()


@task
def say(text, until=None):
    os.write(1, f"said {text} {ContentType.objects.count()} {os.getpid()}\n".encode())  # Threads must not interleave.
    while until and not os.path.exists(until):
        time.sleep(0.01)
