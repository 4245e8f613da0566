"""The test kit: virtual time, probes, fault injection, schedule exploration, power loss and cluster simulation.

All randomness comes from a seed, so failures are reproducible. Test systems are checked for leaks and unobserved
errors when they close. With pytest and pytest-trio, the fixtures `actor_system`, `actor_system_both` and
`inline_dispatch` are also available.
"""

lazy from ._errors import Deadlocked, InjectedCrash, PowerCutFailed, UncleanSystem, Unexpected
lazy from ._eventually import eventually
lazy from ._explore._explorer import explore, explored
lazy from ._faults import Fault, FaultPlan
lazy from ._files._crash_states import CutState
lazy from ._files._failing_files import FailingFiles, FileCall, FileOperation
lazy from ._files._power_cut import CutReport, CutRule, PowerCut
lazy from ._open import open_test_system
lazy from ._probe import Probe, open_probe
lazy from ._scheduler import run_virtual
lazy from ._simulated import simulated
lazy from ._simulation._host import SimulatedHost
lazy from ._simulation._run import run_simulation
lazy from ._simulation._simulation import Simulation
lazy from ._simulation._trace import SimulationFailed, SimulationTrace

__all__ = [
    "CutReport", "CutRule", "CutState", "Deadlocked", "FailingFiles", "Fault", "FaultPlan", "FileCall", "FileOperation",
    "InjectedCrash", "PowerCut", "PowerCutFailed", "Probe", "SimulatedHost", "Simulation", "SimulationFailed",
    "SimulationTrace", "UncleanSystem", "Unexpected", "eventually", "explore", "explored", "open_probe",
    "open_test_system", "run_simulation", "run_virtual", "simulated",
]  # fmt: skip
