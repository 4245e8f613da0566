"""The job table, in which each job of an `App` is one row. It is in the database of a coordination store.

`_values` has the rows and `_protocol` the rules. `_sqlite` and `_postgres` implement them, and `_memory` runs the SQL
of `_sqlite` for `embedded:` and for simulations.
"""
