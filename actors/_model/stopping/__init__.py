"""The order and timing of a stop, and what a shutdown reports as lost.

The rule of a graceful shutdown, with the times for the default timeout of 30 s:

1. It stops the intake, and every actor stays open until all have finished their work. That includes the tasks and
   retries that handlers have begun in the last 5 s; see `core._follow_ups`.
2. An actor's timers and tasks continue while others send to it, or while its parent, a later sibling or an actor that
   needs it has work. One that gives those actors new work ends.
3. Actors then stop before the actors that they use, and the messages of a `stopping` hook are handled. Unrelated hooks
   overlap after 1 s, and supervised siblings after their share of the time.
4. After a quarter of the time (7.25 s), loops of messages and long polls end. After three quarters (21.75 s), the
   actors stop although some have work. A message that is lost makes the report unhealthy.

`_shutdown` runs the two phases. In the first, it waits until no actor has `_work`, while `_intake` keeps out new work
and `_providers` says whose timers and tasks must continue. In the second, the actors stop in the order that `_plan`
derives from the tree and its `_references`. `_infrastructure` keeps leases and links up until the others have stopped,
and `_losses` reports what is dropped anyway. `_policy`, `_order` and `_chains` have no I/O.

Any other stop reaches an actor through its parent. `_children` orders the requests of a supervisor, `_needs` postpones
those for actors that others need, and `_progress` detects a drain that is stuck. `_refusals` recognizes the errors
that a shutdown causes in other work.

The tests that the comments name are in `tests/actors/model/stopping`.
"""
