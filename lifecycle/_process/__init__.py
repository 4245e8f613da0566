"""The child processes that run the program's code: those of process lanes, of jobs and of `in_process` actors.

Each is a `ChildProcess`. It runs `_boot`, which makes it like its parent and ties its life to the parent's, and then a
program. That of a `Worker` is `_worker_main`, which runs one call at a time; lanes and jobs borrow their workers from a
`WorkerPool`. An actor keeps its process, which has a program of its own. The modules `_log_*` pass the log records of
all three kinds to the parent.
"""
