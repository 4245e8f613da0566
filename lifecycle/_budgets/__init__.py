"""Hierarchical resource budgets and rate limits.

`Budget` is the public handle for a `BudgetNode`, which holds one level's counters. A reservation checks every node from
the root down before charging any, and returns a `Permit`. `BudgetTree` serves waiters in FIFO order. All of this runs
in the Trio thread, so it needs no locks.
"""
