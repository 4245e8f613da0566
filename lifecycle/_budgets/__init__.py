"""Hierarchical resource budgets and rate limits."""
