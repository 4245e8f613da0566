"""Tests of sessions, remote references and remote spawns."""
