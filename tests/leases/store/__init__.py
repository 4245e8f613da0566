"""Conformance tests that every coordination store must pass."""
