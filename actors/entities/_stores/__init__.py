"""Storage for entities: in memory, SQLite and PostgreSQL.

A store holds opaque bytes and enforces one rule: a commit applies only while its partitions are at the epochs that the
writer acquired. `_protocol` defines the contract, and one conformance suite tests every backend against it.
"""
