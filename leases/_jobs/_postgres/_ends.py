"""The SQL that reports the ends of jobs to their entities; see `leases._jobs._ends`."""

from __future__ import annotations

from typing import Final

from .._ends import MESSAGE_TYPE
from ._sql import CANCELLED, FAILED, SUCCEEDED

WITH_ENTITY: Final = "array_agg(id) FILTER (WHERE entity IS NOT NULL)"
"""An aggregate for the variable `reported`."""


def _binary(value: str) -> str:
    return f"decode('c6', 'hex') || int4send(octet_length({value})) || {value}"


REPORT_ENDS: Final = f"""IF reported <> '{{}}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), '{MESSAGE_TYPE}', 0, 0, '',
                decode('95', 'hex') || {_binary("textsend(wanted.id)")} || {_binary("textsend(queue)")}
                    || set_byte('0', 0, state) || {_binary("textsend(attempt)")} || {_binary("result")}
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < {FAILED} THEN {CANCELLED} ELSE state END AS state,
                    coalesce(CASE WHEN state = {FAILED} THEN attempts[cardinality(attempts)]::text END, '{{}}')
                        AS attempt,
                    coalesce(CASE WHEN state = {SUCCEEDED} THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;"""
"""Tells the entities of the jobs whose ids are in `reported`. A job that is unfinished is about to be deleted."""
