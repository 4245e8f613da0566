"""Groups, routers, pools and topics.

These are ordinary objects, not actors: the sender picks the recipients itself, so routing adds no mailbox hop.
Actors leave groups and topics automatically when they stop.
"""
