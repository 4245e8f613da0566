"""Tests of `tenure demo`."""
