"""The public types for metrics, tracing and tree dumps.

Nothing here reads a `Cell`: `core._inspection` takes the statistics and snapshots, and `core._trace_hooks` calls the
tracer. Unused features add no cost per message.
"""
