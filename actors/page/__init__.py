"""The live page: what the actors of a system do, in a web browser.

`Child(LivePage, PageSettings(port=8080), name="page")` in a supervisor serves it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = ["GetAddress", "LivePage", "PageSettings", "PageSources"]

if TYPE_CHECKING:
    from ._live_page import GetAddress, LivePage
    from ._panels import PageSources
    from ._settings import PageSettings
else:
    from lifecycle._util._lazy import lazily

    _PLACES = {"_live_page": "GetAddress LivePage", "_panels": "PageSources", "_settings": "PageSettings"}

    __getattr__, __dir__ = lazily(globals(), _PLACES)
