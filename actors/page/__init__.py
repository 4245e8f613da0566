"""A web dashboard for a running actor system.

To serve it, add `Child(LivePage, PageSettings(port=8080), name="dashboard")` to a supervisor.

The dashboard adds nothing to the message path. `_tree_index` flattens the actor tree, and `_sampler` periodically reads
the actors' counters, both in short time slices. `_polling` sends each browser the visible rows that `_view` selects.
`_api` serves the same data as JSON, `_jobs_api` an app's jobs, and `_entities_api` stored entities. `_presenter`
escapes and redacts all of it. The front end in `files` has no build step.
"""

import _tenure.shadowing

lazy from ._live_page import GetAddress, LivePage
lazy from ._panels import PageSources
lazy from ._settings import PageSettings
lazy from ._temporary_token import TemporaryToken_

__all__ = ["GetAddress", "LivePage", "PageSettings", "PageSources", "TemporaryToken_"]

_tenure.shadowing.require_packages("transport")
