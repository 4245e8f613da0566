"""Tests of the owner actors."""
