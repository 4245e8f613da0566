"""Distributed locks and leader election with fencing tokens."""
