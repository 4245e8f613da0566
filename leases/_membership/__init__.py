"""Cluster membership and service discovery.

A member is one leased JSON record, whose creation revision is its incarnation. `_membership` and `_publish` write and
guard this process's record. `_members` watches all records, and the sans-I/O `_roster` turns key changes into join,
update and leave events.
"""
