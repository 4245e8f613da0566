"""Tests of the HTTP server and health probes."""
