"""Tests of the service lifecycle."""
