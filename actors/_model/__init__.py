"""The actor model, which needs no store and no link. `actors` exports its public names.

- `core`: one actor, its ref and its system. Start here.
- `mailbox`: the queue of an actor's messages, and its overflow policies.
- `stopping`: the order and timing of a stop and of a shutdown.
- `telemetry`: dumps, metrics and traces.
- `supervision`: supervisors and their restart policies.
- `routing`, `per_key`: groups, pools and topics; an actor for each key.

The first four import each other. `supervision` builds on them, and the last two build on it.
"""
