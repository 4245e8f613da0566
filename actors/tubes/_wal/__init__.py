"""The write-ahead log: records, segments, replay and compaction."""
