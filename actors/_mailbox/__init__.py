"""Bounded mailboxes, overflow policies and dead letters."""
