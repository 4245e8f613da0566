"""Read-only reporting on channels.

`ChannelInspector` builds snapshots from the store at one revision. Producers and consumers keep local counters, which
`ClientCounters` sums and `ChannelMetrics` exports to Prometheus.
"""
