"""Check, salvage, export and import for data directories that are not in use.

Nothing is repaired in place. `_check` reads whatever survives, `_export` serializes it, and `_import`
builds a new directory from an export or from a beanstalkd binlog (`_binlog`).
"""
