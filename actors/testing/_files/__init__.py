"""File layers that simulate I/O errors and power loss.

`FailingFiles` wraps any layer and fails chosen calls. `PowerCut` records the changes made to an in-memory layer
(`_memory_files`). `_crash_states` replays them into a model of synced and unsynced data (`_disk`), and `_crash_point`
enumerates or samples the disk images that a power loss could leave at each point.
"""
