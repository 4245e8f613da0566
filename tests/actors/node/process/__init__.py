"""Tests of actors in child processes."""
