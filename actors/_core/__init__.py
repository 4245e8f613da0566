"""Actors, references, message dispatch and the actor system.

Each actor is one `Cell` and at most one Trio task. The cell holds what survives a restart; start with its module. The
task (`_runner`) runs a series of *incarnations*, each created from the actor's `Body`. Messages are processed by
`_loop` or `_inbox`, or *inline* on the caller's stack when `Ref.ask` finds an idle actor with a synchronous handler.

`_core`, `_mailbox`, `_stopping`, `_supervision` and `_telemetry` form one layer and import each other. On public
classes, a trailing underscore marks a member that is internal to Tenure.
"""
