"""The multiprocess server (`tenure tubes --processes`).

The main process supervises one process per slot and one or more frontend processes. Job IDs, counters and the fence
live in shared memory. Sessions and owners run the same code as in a single process, with `OwnerProxy` and
`SessionProxy` in place of actor refs. A restarted owner gets back its pauses, drain mode, and used and watched tubes.
In `stats`, `pid` is the main process, and the CPU times are those of the frontend that replies.

The proxies exchange messages over plain Unix sockets, although node links offer remote asks. Nearly every client
command crosses this boundary, and the plain socket was measured at half the CPU time per command of node links. Node
links are used only for supervision and drain requests.
"""
