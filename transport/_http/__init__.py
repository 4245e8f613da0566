"""The HTTP server for health probes, metrics and the dashboard."""
