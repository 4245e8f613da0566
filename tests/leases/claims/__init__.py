"""Tests of distributed locks and leader election."""
