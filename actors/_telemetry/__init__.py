"""Actor statistics, metrics, logging, tracing and tree dumps.

Unused features add no cost per message. Statistics and dumps read the counters that every cell already has. Tracing
wraps handlers and mailboxes only in a system that has a tracer.
"""
