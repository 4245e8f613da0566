"""`tenure tree`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from cyclopts import Parameter
from cyclopts.validators import Number

from actors.cli._app import AsJson
from actors.cli._help import fail

if TYPE_CHECKING:
    from ._page_client import ActorTree


def tree(
    url: str,
    actor: str | None = None,
    /,
    *,
    under: Annotated[str, Parameter(metavar="PATH")] = "",
    filter: Annotated[str, Parameter(metavar="TEXT")] = "",
    limit: Annotated[int, Parameter(metavar="N", validator=Number(gte=1, lte=100_000))] = 1000,
    as_json: AsJson = False,
) -> int:
    """Show the actors of a running program as a tree.

    The program shows its live page at the URL. It is asked once, and nothing in it changes.

    Exit status: 0 they are shown; 1 the page could not be read; 2 the arguments cannot be used; 130 interrupted.

    Args:
        url: The live page, as in http://127.0.0.1:9100.
        actor: Show this one in detail, as in /shop/till: what it does, where it stands, who watches it.
        under: Only this actor and those below it, as in /shop/till.
        filter: Only those with this text in their path or class.
        limit: Show at most so many.
    """
    # Only now: this loads Trio.
    import msgspec
    import trio

    from ._actors_text import details, headline, show, table
    from ._page_client import ActorDetails, PageClient, PageFailed, PageUrlRefused

    async def look() -> ActorTree | ActorDetails:
        page = PageClient(url)
        return await (page.tree(under=under, filter=filter, limit=limit) if actor is None else page.actor(actor))

    try:
        found = trio.run(look)
    except PageFailed as error:
        return fail("tree", str(error), 2 if isinstance(error, PageUrlRefused) else 1)
    if as_json:
        print(msgspec.json.encode(found).decode())
    elif isinstance(found, ActorDetails):
        print("\n".join(details(found)))
    else:
        print(headline(found))
        if found.actors:
            show(table(found.actors, as_tree=True))
    return 0
