"""Networking shared by the etcd and Redis clients.

`_url` parses a store URL into an `Endpoint` list, `TlsFiles` and `Credentials`. `_dial` opens TCP and TLS connections.
`_limiter` queues calls. Nothing here knows either server's protocol.
"""
