"""The write-ahead log (WAL) of one slot: a sequence of preallocated segment files.

`WalBuffer` encodes records and accounts for space without I/O. Its subclass `SlotLog` writes them by group commit.
`Compactor` copies live jobs out of the oldest segment, `SegmentManager` creates and deletes segments, and `open_log`
recovers after a restart. The format is described in `_records`.

Recovery depends on three invariants:
    - A segment is fsynced before the next one receives records, so only the last one can have a torn write.
    - A segment is deleted only after its relocated jobs and a `FLOOR` record are fsynced.
    - Space is preallocated before a change is accepted, so a full disk cannot fail a write.
"""
