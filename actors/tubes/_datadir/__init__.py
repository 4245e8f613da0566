"""The data directory: topology, job IDs, locking and fencing.

The topology maps tube names to slots and never changes. Data files carry its fingerprint, so files from another server
are detected. Job IDs are reserved on disk in blocks before use. A file lock excludes other servers on the same machine;
on shared storage, a claim (distributed lock) and a fence exclude those on other machines.
"""
