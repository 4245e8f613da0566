"""The live page: what the actors of a system do, in a web browser.

`Child(LivePage, PageSettings(port=8080), name="page")` in a supervisor serves it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._live_page import GetAddress as GetAddress, LivePage as LivePage
    from ._panels import PageSources as PageSources
    from ._settings import PageSettings as PageSettings
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
