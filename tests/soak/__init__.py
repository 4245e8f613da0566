"""The soak of leases: processes come and go, everything fails at random, and what `leases` promises is checked.

*No lease is lost while somebody holds it.* The one excuse for a holder that was told of a loss: since half of the TTL
was left, its way to the store was never whole for long enough to try again (`Outages.excuse`). If the store ends a
lease whose holder was not told before, there is none.

*None is kept after the last has left*, beyond its TTL and the few seconds that a last renewal and the store may take.
The excuse: the store was down or began anew, or an outage held the renewal back (`Outages.due`).

Excuses are counted. There is none for a claim that two hold, a write with an older token after one with a newer, an id
that is given twice, a call that hangs, nor for a handle, lease, task, thread or file that is left at the end.

The same for channels is in `_channels`: no message is lost, and none overtakes an earlier one of its producer in its
sub-channel, whoever is killed, stopped or cut off. `_operator` takes channel workers through deploys, outages and
failovers, and `_full_size` runs the two largest conformance rows.

And for tubes in `_tubes`: every job that a client was told of is finished exactly once, or is still there.
"""
