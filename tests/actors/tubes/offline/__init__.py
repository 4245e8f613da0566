"""Tests of check, salvage, export and import."""
