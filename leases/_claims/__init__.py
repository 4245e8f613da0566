"""Distributed locks and leader election with fencing tokens.

Each contender writes one leased key under the claim's prefix, and the oldest key holds the lock. `_wait_queue` computes
that order without I/O, `_attempt` makes one contender's store calls, and `Claim` ties an attempt to an `async with`
block. `Mutex` and `Election` are wrappers around `Claim`.
"""
