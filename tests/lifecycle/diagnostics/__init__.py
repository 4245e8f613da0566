"""Tests of diagnostics and runtime metrics."""
