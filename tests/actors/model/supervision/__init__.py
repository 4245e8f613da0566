"""Tests of supervisors and restarts."""
