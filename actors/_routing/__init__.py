"""Groups, routers, pools and topics.

These are ordinary objects, not actors: the sender picks the recipients itself, so routing adds no mailbox hop.
`_routes` has the sans-I/O selection algorithms. `Router` adds availability checks, and waits in `_backpressure` when
every member is full. Actors leave groups and topics automatically when they stop.
"""
