"""Actors, references, message dispatch and the actor system.

Each actor is one `Cell` and at most one Trio task. The cell holds what survives a restart; start with its module. The
task (`_runner`) runs a series of *incarnations*, each created from the actor's `Body`. Messages are processed by
`_loop` or `_inbox`, or *inline* on the caller's stack when `Ref.ask` finds an idle actor with a synchronous handler.

`System` is the public interface of a `SystemCore`, as `Ref` is that of a mailbox, and `_internals` leads from each to
the object behind it. On other public classes, a trailing underscore marks a member that is internal to Tenure.
"""
