"""A supervised word-count pipeline: the implementation of `tenure demo`, and a worked example.

Start reading at `_pipeline`. The actors are in `_reader`, `_worker`, `_tally` and `_display`, and their messages in
`_messages`. File access, counting, checkpoints and results do not depend on the actor runtime.

Each file is counted exactly once. The tally stores counts by path with the file's size and modification time, so a
duplicate report has no effect and a modified file is recounted. Readers retry after a worker crash and report only
complete files. An interrupted run loses at most the work since the last checkpoint, which the next run repeats.

`_full` is the larger demo behind `make demo`, with worker processes, a tube and a channel.
"""

from ._errors import DemoError
from ._run import run, run_full_ as run_full_
from ._settings import Settings, standard_library

__all__ = ["DemoError", "Settings", "run", "standard_library"]
