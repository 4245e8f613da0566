"""Diagnostics snapshots and the runtime metrics derived from them."""
