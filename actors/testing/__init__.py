"""The test kit: systems on a virtual clock that are checked at their end, probes, faults by seed, repeatable runs.

With pytest and pytest-trio there are fixtures too: `actor_system`, `actor_system_both` and `inline_dispatch`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "CutReport",
    "CutRule",
    "CutState",
    "CutStates",
    "Deadlocked",
    "Endless",
    "FailingFiles",
    "Fault",
    "FaultPlan",
    "FileCall",
    "FileOperation",
    "InjectedCrash",
    "NotReplayed",
    "PowerCut",
    "PowerCutFailed",
    "Probe",
    "UncleanSystem",
    "Unexpected",
    "eventually",
    "explore",
    "explored",
    "open_probe",
    "open_test_system",
    "run_virtual",
    "seeded_scheduler",
    "simulated",
]

if TYPE_CHECKING:
    from ._errors import Deadlocked, Endless, InjectedCrash, NotReplayed, PowerCutFailed, UncleanSystem, Unexpected
    from ._eventually import eventually
    from ._explore._explorer import explore, explored
    from ._faults import Fault, FaultPlan
    from ._files._crash_states import CutState, CutStates
    from ._files._failing_files import FailingFiles, FileCall, FileOperation
    from ._files._power_cut import CutReport, CutRule, PowerCut
    from ._open import open_test_system
    from ._probe import Probe, open_probe
    from ._scheduler import run_virtual, seeded_scheduler
    from ._simulated import simulated
else:
    from lifecycle._util._lazy import lazily

    # The pytest plugin is in this package, and pytest loads it for all who have Tenure installed: most never use it.
    _PLACES = {
        "_errors": "Deadlocked Endless InjectedCrash NotReplayed PowerCutFailed UncleanSystem Unexpected",
        "_eventually": "eventually",
        "_explore._explorer": "explore explored",
        "_faults": "Fault FaultPlan",
        "_files._crash_states": "CutState CutStates",
        "_files._failing_files": "FailingFiles FileCall FileOperation",
        "_files._power_cut": "CutReport CutRule PowerCut",
        "_open": "open_test_system",
        "_probe": "Probe open_probe",
        "_scheduler": "run_virtual seeded_scheduler",
        "_simulated": "simulated",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
