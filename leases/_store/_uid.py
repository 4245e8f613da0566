"""Recognize the former spelling of a store's identifier, which stored data may have."""


def former_uid(uid: str) -> str:
    """Return the `uid` that a store had before the server and database options of PostgreSQL became part of it."""
    if not uid.startswith("postgresql://"):
        return uid
    location, _, query = uid.partition("?")
    _, found, schema = query.partition("options=-csearch_path=")
    return f"{location}?{found}{schema}" if found else location
