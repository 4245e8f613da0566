"""Tests of mailboxes and dead letters."""
