"""How a call reaches the jobs of an app: its `Route` chooses a `Client`, which inserts jobs and runs `_commands`.

The client is the `RunningApp`, or else one that connects `_on_demand`. Tests and child processes install their own.
An enqueue in the caller's transaction goes through `_borrowed`.

Each enqueue, each command such as `get` or `cancel`, and each outside request to an entity asks the route for a client.
The first case that applies wins:

- Inside `app.testing()`: the tester's, on a table in memory.
- The app runs in this process: `RunningApp`, on the app's event loop.
- A child process: the one that it installed. That is the worker's, over a socket, for `embedded:`, and otherwise one
  of the next case.
- Anywhere else: one that connects on demand, with blocking calls. Django's test runner replaces it with a table in
  memory.

A client's work is written once, as coroutines. In a blocking call, they run without an event loop and never suspend.
Both kinds of call also share one PostgreSQL client, under the rules in `leases/_sql/postgres/_blocking.py`. All inserts
follow `EnqueueRetry` (`_queues.py`), and `leases/_errors.py` lists the store errors that are permanent.
"""
