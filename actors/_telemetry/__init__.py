"""Actor statistics, metrics, logging, tracing and tree dumps."""
