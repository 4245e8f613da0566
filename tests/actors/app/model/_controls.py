"""The rules of `cancel` and `pause`, for the model and the acceptance suite."""

import attrs

from ._options import CLAIM_WITHIN


@attrs.frozen
class Ban:
    """No attempt may be claimed from `start` to `end`, because a job type is paused or a job ID is cancelled."""

    reason: str
    subject: str
    start: float
    end: float


def violations(enqueues, bans, is_disturbed, slack=lambda start, end: 0):
    """Yield a line for each violation. The other arguments are as for `_options.violations`."""
    runs = [(job, run) for job in enqueues for run in job.runs]
    for ban in bans:
        since = ban.start + CLAIM_WITHIN + slack(ban.start, ban.start + 2 * CLAIM_WITHIN)
        for job, run in (each for each in runs if ban.subject in (each[0].type, each[1].job_id)):
            is_late_claim = ban.start < job.start or (since < run.start and not is_disturbed(ban.start, run.start))
            if is_late_claim and ban.start < run.start < ban.end:
                yield f"{job.name} started {run.start - ban.start:.2f} s after it was {ban.reason}"
