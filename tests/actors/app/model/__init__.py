"""An `App` on several simulated hosts, under random work, deploys and faults.

A seed determines the job types, the jobs and a profile of faults (`_plan`). `_run` records what happens, and `_rules`
checks it, with `_options` for keys, times, limits and batches, and `_controls` for cancels and pauses. The fewer kinds
of faults a profile has, the more exact its rules are. The simulator has no `connection=`, so `tests.acceptance` checks
transactions. `_entities` is a second model with the same profiles, for workflows, topics and outside calls.

    python -m tests.actors.app.model --count 500                      Many seeds, as in `make soak`.
    python -m tests.actors.app.model --first 17                       Replay one.
    python -m tests.actors.app.model --release 831c3209 --first 3     Run a seed on the code of a release.
"""
