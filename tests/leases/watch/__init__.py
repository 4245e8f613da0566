"""Tests of shared watches and live views."""
