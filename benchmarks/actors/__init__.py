"""Actor benchmarks, compared with raw Trio and other frameworks."""
