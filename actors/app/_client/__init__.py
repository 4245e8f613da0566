"""How a call reaches the jobs of an app: its `Route` chooses a `Client`, which inserts jobs and runs `_commands`.

The client is the `RunningApp`, or else one that connects `_on_demand`. Tests and child processes install their own.
An enqueue in the caller's transaction goes through `_borrowed`.
"""
