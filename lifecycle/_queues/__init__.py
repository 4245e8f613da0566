"""Bounded queues whose items are charged to a budget.

`QueueState` implements accounting and overflow policies, and `BudgetedQueue` adds waiting and inlined fast paths. It
serves any number of receiving tasks. Actor mailboxes are a separate implementation because they have one receiver and
also handle control messages, replies and dead letters.
"""
