"""Tests of `actors.run`."""
