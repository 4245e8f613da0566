"""Importing this prepares the child process of a job, as `manage.py tenure_worker` prepares its worker."""

from __future__ import annotations

import django

from ._project import discover

django.setup()
discover()
