"""Service readiness, liveness and critical tasks."""
