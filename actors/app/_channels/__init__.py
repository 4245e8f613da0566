"""Jobs as channel messages, on etcd, which has no job table."""
