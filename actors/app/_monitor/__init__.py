"""The operator's view of an app's jobs, for `tenure jobs`, the dashboard and the metrics."""
