"""Hypothesis settings: a few fixed examples by default.

`TENURE_EXAMPLES=50` runs 50 times as many random ones and enables shrinking, which takes minutes.
"""

import os

from hypothesis import HealthCheck, Phase, settings

TIMES = int(os.environ.get("TENURE_EXAMPLES", "1"))


def examples(count: int) -> settings:
    """Return the settings for a test that starts servers."""
    return settings(
        max_examples=count * TIMES,
        derandomize=TIMES == 1,
        phases=[Phase.explicit, Phase.generate, *([Phase.shrink] if TIMES > 1 else [])],
        database=None,
        deadline=None,
        print_blob=True,
        suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
    )
