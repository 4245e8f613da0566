"""The measurement harness and the cases that several benchmarks share."""
