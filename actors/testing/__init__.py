"""The test kit: virtual time, probes, fault injection, schedule exploration, power loss and cluster simulation.

All randomness comes from a seed, so failures are reproducible. Test systems are checked for leaks and unobserved
errors when they close. With pytest and pytest-trio, the fixtures `actor_system`, `actor_system_both` and
`inline_dispatch` are also available.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._errors import (
        Deadlocked as Deadlocked,
        InjectedCrash as InjectedCrash,
        PowerCutFailed as PowerCutFailed,
        UncleanSystem as UncleanSystem,
        Unexpected as Unexpected,
    )
    from ._eventually import eventually as eventually
    from ._explore._explorer import explore as explore, explored as explored
    from ._faults import Fault as Fault, FaultPlan as FaultPlan
    from ._files._crash_states import CutState as CutState
    from ._files._failing_files import (
        FailingFiles as FailingFiles,
        FileCall as FileCall,
        FileOperation as FileOperation,
    )
    from ._files._power_cut import CutReport as CutReport, CutRule as CutRule, PowerCut as PowerCut
    from ._open import open_test_system as open_test_system
    from ._probe import Probe as Probe, open_probe as open_probe
    from ._scheduler import run_virtual as run_virtual
    from ._simulated import simulated as simulated
    from ._simulation._host import SimulatedHost as SimulatedHost
    from ._simulation._run import run_simulation as run_simulation
    from ._simulation._simulation import Simulation as Simulation
    from ._simulation._trace import SimulationFailed as SimulationFailed, SimulationTrace as SimulationTrace
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
