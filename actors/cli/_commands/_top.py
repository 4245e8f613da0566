"""`tenure top`."""

from __future__ import annotations

import sys
from typing import Annotated, Literal

from cyclopts import Parameter
from cyclopts.validators import Number

from actors.cli._app import AsJson
from actors.cli._help import fail

Sort = Literal["path", "waiting", "handled", "rate", "restarts", "in-hand"]


def top(
    url: str,
    /,
    *,
    sort: Sort = "rate",
    every: Annotated[float, Parameter(metavar="SECONDS", validator=Number(gte=0.1, lte=3600))] = 1.0,
    under: Annotated[str, Parameter(metavar="PATH")] = "",
    filter: Annotated[str, Parameter(metavar="TEXT")] = "",
    as_json: AsJson = False,
) -> int:
    """Watch the actors of a running program.

    The program shows its live page at the URL. At a terminal the table is renewed until q is pressed; other keys sort
    it, the last line names them. Elsewhere it is printed once, after two looks, which give the rates.

    Exit status: 0 they were shown; 1 the page could not be read; 2 the arguments cannot be used; 130 interrupted.

    Args:
        url: The live page, as in http://127.0.0.1:9100.
        sort: The column that comes first with its largest values; path is the order of the tree.
        every: Seconds from one look to the next.
        under: Only this actor and those below it, as in /shop/till.
        filter: Only those with this text in their path or class.
    """
    # Only now: this loads Trio.
    import trio

    from ._page_client import PageClient, PageFailed, PageUrlRefused
    from ._top_view import View
    from ._top_watch import print_once, watch

    async def main() -> None:
        view = View(PageClient(url), sort, under=under, filter=filter)
        if sys.stdout.isatty() and not as_json:
            await watch(view, every)
        else:
            await print_once(view, every, as_json)

    try:
        trio.run(main)
    except PageFailed as error:
        return fail("top", str(error), 2 if isinstance(error, PageUrlRefused) else 1)
    return 0
