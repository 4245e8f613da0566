"""Tests of the PostgreSQL connection layer that need no server. The entity store's tests cover the rest."""
