"""Tests of unique ID allocation."""
