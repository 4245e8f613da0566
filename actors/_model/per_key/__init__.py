"""`per_key`: a supervised actor for each key, started on demand.

`_handle` is the public interface, `_table` finds or starts a key's actor, `_supervisor` restarts and expires it,
`_backlog` passes its messages to the next one, `_parent` is the actor above them all, and `_losses` decides what counts
in the shutdown report.

Invariants:

- A key has one running actor at most. While that stops, the next one queues messages and waits for it.
- Finding or creating the actor has no checkpoint, so concurrent senders get the same one.
- An actor expires by a drain, which closes its mailbox in the same step that finds it idle. So a message either reaches
  that actor and is handled, or starts the next one.

Design: The actors are children of an ordinary idle actor, so a shutdown needs no rule for them. That parent can spawn
until its own step. Messages do not pass through it.

Rejected:

- A `Ref` for each key. Timers, topics, watches and nodes bind to a ref's cell, and would lose the key when it expires.
- Evicting a key at `max_keys`. Outside input could then erase the state of the other keys.
- The key in the actor's name. It may be a session token, and the dashboard shows names without a login.
"""
