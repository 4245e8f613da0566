"""Bounded mailboxes, overflow policies and dead letters.

`Mailbox` holds the settings, and `MessageQueue` implements them. Budgets and tracing are subclasses, so ordinary
mailboxes do not pay for them.

This is separate from `lifecycle.BudgetedQueue` because a mailbox has a single reader, must fail the asks that it drops,
and lets `Ref.tell` append to its deque directly.
"""
