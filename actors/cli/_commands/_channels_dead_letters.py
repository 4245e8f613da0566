"""Print dead letters for `tenure channels --dead-letters`."""

import json
from collections.abc import Iterator
from typing import Final

from actors.cli._format import printable, shortened, timestamp
from lifecycle._util._plain_values import plain
lazy from actors.mq import ChannelClient, FailedMessage

DEFAULT_LIMIT: Final = 100
"""Dead letters to print as text. JSON has no default limit."""

_PAGE: Final = 1000


async def print_dead_letters(client: ChannelClient, channel: int, limit: int, as_json: bool) -> None:
    """Print the oldest `limit` dead letters, one page at a time so that memory is bounded."""
    count, last = 0, None
    while count < limit and (page := await client.dead_letters(channel, limit=min(_PAGE, limit - count), after=last)):
        for letter in page:
            if as_json:
                print(",\n " if count else "[\n ", json.dumps(_as_json(letter)), end="")
            else:
                print("\n" if count else "", "\n".join(map(printable, _lines(letter))), sep="")
            count += 1
        last = page[-1]
    if as_json:
        print("\n]" if count else "[]")
    elif not count:
        print("No dead letters found.")
    elif count == limit and await client.dead_letters(channel, limit=1, after=last):
        print(f"\nShowing the oldest {count:,} dead letters; raise --limit to see more.")


def _lines(letter: FailedMessage) -> Iterator[str]:
    yield letter.id
    if letter.put_at is not None:
        yield f"  put:      {timestamp(letter.put_at)}"
    if (fate := letter.fate) is not None:
        yield f"  reason:   {fate.reason}" + ("; its process died during the last delivery" if fate.crashed else "")
        if fate.error:
            yield f"  error:    {fate.error}"
        if fate.location:
            yield f"  location: {fate.location}"
    if letter.problem:
        yield f"  content:  unreadable: {letter.problem}"
        return
    name, content, body = letter.describe_()
    text = repr(plain(content, as_json=False))
    yield f"  content:  {shortened(text if name is None else f'{name} {text}')}"
    if body:
        yield f"  body:     {shortened(repr(body))}"
    if letter.headers:
        yield f"  headers:  {shortened(repr(letter.headers))}"


def _as_json(letter: FailedMessage) -> object:
    (name, content, body), fate = letter.describe_(), letter.fate
    causes = ("reason", "deliveries", "error", "location", "crashed", "producer")
    fields = {
        "id": letter.id,
        "put_at": letter.put_at,
        **{cause: None if fate is None else getattr(fate, cause) for cause in causes},
        "type": name,
        "content": content,
        "body": body or None,
        "headers": letter.headers,
        "problem": letter.problem or None,
    }
    return plain(fields, as_json=True)
