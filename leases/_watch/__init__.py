"""Shared watches and live views of key prefixes."""
