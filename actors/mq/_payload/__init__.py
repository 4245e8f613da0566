"""Payload."""
