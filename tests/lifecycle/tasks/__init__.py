"""Tests of task groups, operations and deadlines."""
