"""Importing this prepares the child process of a job, as `manage.py tenure_worker` prepares its worker."""

import os

import django

from ._discovery import discover
from ._framework import replace_pools

if os.environ.get("DJANGO_SETTINGS_MODULE"):  # Otherwise a module of the app configures Django.
    django.setup()
    discover(warn=False)  # The worker has warned.
    replace_pools()
