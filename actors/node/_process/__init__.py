"""Actors that run in child processes.

In the parent, `ProcessProxy` holds the mailbox, and `ActorProcess` owns the child and a private node that is linked to
it over a socket pair. The child runs `_entry`, then `_main`. Its `ProcessController` starts the actor, relays stop
requests, and returns the shutdown report.
"""
