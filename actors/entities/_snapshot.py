"""Point-in-time statistics of the entities of one process."""

import attrs


@attrs.frozen(kw_only=True)
class EntityTypeSnapshot:
    """The statistics of one entity type in this process. Counters start at `open_entities`."""

    name: str
    partitions: int
    """The partitions that this process serves."""
    active: int
    """The entities in memory."""
    activations: int
    """How often an entity was brought into memory."""
    turns: int
    """The turns that were committed, including those that only read."""
    failures: int
    """The turns that failed and were rolled back."""
    duplicates: int
    """The requests that were answered with a stored reply."""


@attrs.frozen(kw_only=True)
class EntitiesSnapshot:
    """The result of `Entities.snapshot`."""

    store: str
    """The store's location, without secrets."""
    types: tuple[EntityTypeSnapshot, ...]
    partitions: int
    """The partitions of each type, in all processes together."""
    in_flight: int
    """The requests that this process has accepted and not yet answered."""
    timeouts: int
    """The requests from this process that raised `trio.TooSlowError`."""
    rejected: int
    """The requests that this process rejected with `MailboxFull`."""
    commits: int
    """The successful group commits."""
    commit_seconds: float
    """Their total duration."""
    store_errors: int
    """The failed calls to the entity store."""
    fenced: int
    """How often the store rejected this process as the stale owner of a partition."""
    due: int
    """The due reminders and outbox messages in the whole store. Sampled every 10 seconds, and capped at 100,000."""
    dead_letters: int
    """The dead letters in the whole store, sampled like `due`."""
