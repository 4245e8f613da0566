"""Observe the real fsync calls, whose effect only a real power loss could show."""

import os
from pathlib import Path


def record_fsyncs(monkeypatch):
    """Return a function that reads a file as a power loss would leave it: None unless its name was fsynced too."""
    contents, names = {}, {}

    def recording(sync):
        def call(descriptor):
            sync(descriptor)
            path = Path(f"/proc/self/fd/{descriptor}")
            if path.is_dir():
                names[path.resolve()] = {entry.name: entry.inode() for entry in os.scandir(path)}
            else:
                contents[path.stat().st_ino] = path.read_bytes()

        return call

    for name in "fsync", "fdatasync":
        monkeypatch.setattr(os, name, recording(getattr(os, name)))
    return lambda path: contents.get(names.get(path.parent.resolve(), {}).get(path.name))
