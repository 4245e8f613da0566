"""The byte layout of frames and bundles, and the errors of the wire format. Sans-I/O.

`transport.wire` serializes messages into frames and exports the public names. `transport.link` packs frames into
bundles, and needs the layout itself to split large frames without copying them.
"""
