"""`System.wait_idle`: `_work` says what keeps a system busy, and `_wait` decides when to look again."""
