"""`System.wait_idle`.

`_work` says what keeps a system busy, and `_wait` decides when to look again. `_follow_up_wait` adds the tasks and
retries that handlers have begun.
"""
