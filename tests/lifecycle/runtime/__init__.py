"""Tests of runtime startup and shutdown."""
