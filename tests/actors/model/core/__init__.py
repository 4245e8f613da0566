"""Tests of actors, references, dispatch and shutdown."""
