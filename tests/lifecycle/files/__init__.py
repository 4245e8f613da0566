"""Tests of durable file operations."""
