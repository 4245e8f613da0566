"""The acceptance suite: one application, run as an operator runs it, and pure checkers of its history.

The application has workers on two channels and a tube, and two entity types. It runs in `tenure run` processes, uses
only public names and patches nothing. Each message says what its handler does. Settings have their defaults, except
where a scenario changes one. Every call, handler execution, warning, exit and fault goes into a history.

Its second form is an `App` (`_app_service`) with an `async def` job, a `def` job, a job with a small capacity,
one with a global limit, a cron schedule and the same entities, whose turns can enqueue jobs. The same driver and
checkers apply, with stricter rules: no cron tick may be lost or repeated, an outage of the database repeats no job,
jobs start by priority over all processes, and failed jobs stay.

The option mixture (`_option_mixture`) draws the options of jobs together, with cancels, pauses and workers that declare
other limits. On PostgreSQL, its requests also enqueue in overlapping transactions, with savepoints, rollbacks and locks
on rows that jobs update too. `_contention` says what a transaction may do to a unique key.

Checkers (`_checkers`; `_excuses` says what a fault excuses):

    safety        Nothing that was accepted is lost, changed, reordered or applied twice.
    once          A handler is repeated or aborted only for its own failure, or a fault of its process or store.
    attempts      No message starts more often than its limit, counting process deaths.
    isolation     A healthy message never fails or becomes a dead letter.
    delay         Ready work starts within 2 s of a free slot, or the failover time; overtaking and drift are bounded.
                  A free lock key and a free place under `global_concurrency` are taken as promptly.
    options       `lock=`, `unique=`, `global_concurrency=`, `at=`, `enqueue_many`, `Retry(counts=False)`, `cancel` and
                  `pause` hold. While live workers declare different limits, any of those may apply.
                  By a trigger's record, no second has more claims than `rate_limit=` allows.
    transactions  No enqueue aborts or stalls the application's transaction, each run sees its callers' rows, and
                  PostgreSQL's log has no deadlock.
    availability  Calls fail and processes exit only during a fault that affects them.
    diagnosis     Stalls log a warning, dead letters name their error, and no error is logged without a failure.
    cost          An idle process uses under 5% of a core, and none has over five connections to PostgreSQL.

On real processes, a scenario with entities ends with an export and an import, which must restore every row.

Machine stalls extend the time limits by up to 10 s. The driver measures them with a heartbeat, and by how long each
process waits for a CPU. They excuse no stalled transaction or held job while the process's other calls return for 4 s.

Running it:

    make test-system ARGS=tests/acceptance               The short form, with all scenarios at once; -k selects some.
    python -m tests.acceptance                           The long form, as in `make soak`: each operation and fault
                                                         alone, on both sides of each TTL, and then seeded mixtures.
    python -m tests.acceptance --scenario 'entities-*'   Part of it, or short scenarios by name; see --list and --help.
    python -m tests.acceptance --simulate                The long form in virtual time, where a seed replays exactly.

`--seed 1 --count 10` runs ten seeds, and `--release 831c3209` runs the application on that release.
The short option mixtures are `--scenario 'option_mixture*'`, and take about 25 s each.

`make test` runs most tests of the checkers, and a few scenarios in the simulator.

Reading a failure: each line names a checker, a piece of work such as `images-7`, and often a process and the seconds
since the start. Search for the work's ID in `history.jsonl` in the directory that the failure names; `_events`
describes the format. `stderr.log` has the output of all processes. The checker "harness" means that the scenario did
not finish, and `error.txt` has its traceback. `--check DIRECTORY` runs the checkers on a history again.

`_expected_failures` can list a rule that the product does not keep yet, with its short scenarios. Each is a strict
expected failure that must violate exactly the checkers in its row. The long form has no expected failures.
"""
