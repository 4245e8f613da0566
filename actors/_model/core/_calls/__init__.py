"""Streaming, concurrent and batched methods.

The handler table has `_handler.handle_call` for each of them, so the message loop has no check, and other handlers pay
nothing. That function takes the message away from the loop, and a `RunningCall` answers it: in the actor's own task,
or for a concurrent method in a task of `_slots`.

A stream is an ask that gets items before its reply. `_producer` runs the generator, and `_stream` is the consumer's
side. `_waits` and `_readers` extend deadlock detection to calls and to the consumers of streams.
"""
