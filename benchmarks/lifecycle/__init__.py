"""Runtime benchmarks, compared with raw Trio."""
