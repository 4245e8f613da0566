"""Bounded mailboxes, overflow policies and dead letters.

`Mailbox` holds the settings, and `MessageQueue` implements them. It holds `_envelopes`, and hands a message that does
not fit to `_blocked_sends` or to a policy of `_overflow`. Budgets and tracing are subclasses, so ordinary mailboxes do
not pay for them.

This is separate from `lifecycle.BudgetedQueue` because a mailbox has a single reader, must fail the asks that it drops,
and lets `Ref.tell` append to its deque directly.
"""
