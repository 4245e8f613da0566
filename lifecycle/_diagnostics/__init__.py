"""Diagnostics snapshots and the runtime metrics derived from them.

`diagnose` builds every section without yielding, so the counts are consistent. Names are redacted by default and
details are bounded. `RuntimeMetrics` converts snapshots to Prometheus samples, which keeps metrics code off the hot
paths.
"""
