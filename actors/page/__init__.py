"""A web dashboard for a running actor system.

To serve it, add `Child(LivePage, PageSettings(port=8080), name="dashboard")` to a supervisor.

The dashboard adds nothing to the message path. `_tree_index` flattens the actor tree, and `_sampler` periodically reads
the actors' counters, both in short time slices. `_polling` sends each browser the visible rows that `_view` selects.
`_api` serves the same data as JSON, `_jobs_api` an app's jobs, and `_entities_api` stored entities. `_presenter`
escapes and redacts all of it. The front end in `files` has no build step.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._live_page import GetAddress as GetAddress, LivePage as LivePage
    from ._panels import PageSources as PageSources
    from ._settings import PageSettings as PageSettings
    from ._temporary_token import TemporaryToken_ as TemporaryToken_
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
