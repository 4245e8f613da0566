"""Seeded, model-based simulation of one channel through its public API, in virtual time.

`_simulation` runs random operations, `_faults` injects store errors, and `_oracle` checks what the clients observe.
"""
