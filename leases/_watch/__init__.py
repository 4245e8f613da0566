"""Shared watches and live views of key prefixes.

`WatchHub` runs one `PrefixWatcher` per prefix, which lists the keys, watches for changes and recovers from failures. It
updates a sans-I/O `PrefixCache` that all views of the prefix share. Each view has a bounded queue, so a slow reader
gets `Resynced` instead of blocking the hub.
"""
