"""The Django application: a backend for `django.tasks`, and the commands `tenure_worker` and `tenure_jobs`.

Add `"actors.django"` to `INSTALLED_APPS`. `_framework` then gives apps Django's database and transactions, `_project`
registers a job for each queue in `TASKS`, and `_tasks` is what such a job runs.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._backend import TaskBackend as TaskBackend
else:
    from _tenure.shadowing import require_all_packages

    require_all_packages()  # Django imports the private modules itself, so no lazy export could explain their errors.

    from lifecycle._util._lazy import export_lazily

    export_lazily()
