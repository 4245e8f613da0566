"""Tests of the metadata writer."""
