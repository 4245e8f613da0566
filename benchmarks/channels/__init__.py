"""Channel benchmarks, in one process and across processes."""
