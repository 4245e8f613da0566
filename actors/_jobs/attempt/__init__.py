"""One attempt at a job, as the workers of both engines, child processes and `JobTester` run it."""
