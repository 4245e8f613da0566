"""Delete an entity, and redrive failing messages. Both are safe while the application runs."""

from typing import Final

from lifecycle._util._environment import wall_time

from ._inspect import NOT_FOUND, RETRYING
from ._session import AdminError, Selection, open_transaction

_FENCE: Final = """INSERT INTO tenure_entity_partitions AS p (name, epoch) VALUES (?, 2)
    ON CONFLICT (name) DO UPDATE SET epoch = p.epoch + 1"""


def delete_entity(url: str, entity: Selection, *, dead_letters: bool) -> dict[str, int]:
    """Delete all records of an entity, or only its dead letters. Return the number deleted from each table.

    Deleting an entity rolls back the turns that are running in the same partition, which then run again.
    """
    with open_transaction(url, "delete", write=True) as (transaction, metadata):
        where, parameters, partition = entity.where, entity.parameters, entity.partition(metadata.partitions)
        # The owner's next commit fails, so it reloads the entity instead of writing its cached state back.
        transaction.execute(_FENCE, [partition])
        messages = f"DELETE FROM tenure_entity_messages WHERE {where} AND partition = ?"
        if dead_letters:
            deleted = {"dead_letters": transaction.execute(f"{messages} AND due IS NULL", [*parameters, partition])}
        else:
            deleted = {
                "states": transaction.execute(f"DELETE FROM tenure_entity_states WHERE {where}", parameters),
                "replies": transaction.execute(f"DELETE FROM tenure_entity_replies WHERE {where}", parameters),
                "messages": transaction.execute(messages, [*parameters, partition]),
            }
        if not any(deleted.values()):
            raise AdminError("this entity has no dead letters" if dead_letters else NOT_FOUND)
        return deleted


def redrive(url: str, selection: Selection) -> dict[str, int]:
    """Make dead letters due again, and for one entity also the messages that wait for a retry. Return their numbers.

    No fence is needed, because owners cache neither kind. They find the messages with their next poll.
    """
    with open_transaction(url, "redrive", write=True) as (transaction, metadata):
        now, retrying = wall_time(), 0
        if selection.key is not None:
            # Messages that are due at 0 run in the order in which they were sent. `scheduled` keeps a reminder's ticks.
            retrying = transaction.execute(
                f"""UPDATE tenure_entity_messages
                    SET due = CASE WHEN reminder IS NULL THEN 0 WHEN due < ? THEN due ELSE ? END
                    WHERE {RETRYING} AND {selection.where} AND partition = ?""",
                [now, now, *selection.parameters, selection.partition(metadata.partitions)],
            )
        # A repeating reminder that has no scheduled time counts its period from its due time.
        statement = f"""UPDATE tenure_entity_messages
            SET due = CASE WHEN reminder IS NULL THEN 0 ELSE ? END, attempts = 0, error = ''
                {", unfinished = 0" if metadata.format > 1 else ""}
            WHERE due IS NULL AND {selection.where}"""
        counts = {"dead_letters": transaction.execute(statement, [now, *selection.parameters])}
        return {**counts, "retrying": retrying} if retrying else counts
