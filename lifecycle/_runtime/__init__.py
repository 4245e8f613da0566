"""Runtime startup, configuration, signal handling and shutdown."""
