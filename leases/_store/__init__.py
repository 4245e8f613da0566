"""The coordination store interface and the code that backends share.

`_protocol` defines the interface, which follows etcd's data model. `StoreBase` implements the simple operations as
transactions, and `_validation` makes every backend reject the same inputs. The conformance suite in
`tests/leases/store` runs against all backends.
"""
