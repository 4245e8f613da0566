"""Tests of `WebSocketConnection`."""
