"""Keep idle actors open in a shutdown, for the messages that handlers still send.

A shutdown asks all actors to finish their messages and stop. Suppose that a parser still has ten files to read, and
tells each result to a writer, whose mailbox is empty. If the writer stopped at once, those results would be lost, and
nothing says in advance which actors a handler will send to. So the writer *stays open*: its mailbox is closed to new
work from outside, but it accepts the messages of other actors until none of them has work left. It then *closes*, and
stops as soon as its mailbox is empty.

`_open_actors` tracks the actors that stay open and decides which messages they accept. `_policy` decides how long they
stay open, without I/O. `_workload` says what an actor still has to do, and whether it can stay open at all.

The tests that the comments name are in `tests/actors/stopping`.
"""
