"""The Django application: a backend for `django.tasks`, and the commands `tenure_worker` and `tenure_jobs`.

Add `"actors.django"` to `INSTALLED_APPS`. `_framework` then gives apps Django's database and transactions, `_project`
registers a job for each queue in `TASKS`, and `_tasks` is what such a job runs.
"""

import _tenure.shadowing

lazy from ._backend import TaskBackend

__all__ = ["TaskBackend"]

_tenure.shadowing.require_packages("leases", "transport")
