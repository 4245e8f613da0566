"""Actors, references, message dispatch and the actor system.

Each actor is one `Cell` and one Trio task. The cell holds what survives a restart: the ref, the mailbox and the
position in the tree. The task (`_runner`) runs a series of *incarnations*, each created from the actor's `Body`. Other
tasks only record requests on the cell; `_cell_state` documents the states. Messages are processed by `_loop`, or
*inline* on the caller's stack when `Ref.ask` finds an idle actor with a synchronous handler.

`_core`, `_mailbox`, `_supervision` and `_telemetry` form one layer and import each other. On public classes, a trailing
underscore marks a member that is internal to Tenure.
"""
