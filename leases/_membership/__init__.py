"""Cluster membership and service discovery.

A member is one leased JSON record, whose creation revision is its incarnation. `_membership` writes and guards this
process's record. `_members` watches all records and reports join, update and leave events.
"""
