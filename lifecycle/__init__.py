"""Task ownership, resource limits and graceful shutdown for Trio services.

A `Runtime` owns a tree of task groups that stop within one deadline and produce a `ShutdownReport`. Each component gets
a `ServiceContext`, which provides budgets, lanes (thread and process pools), schedules and diagnostics. This is
Tenure's lowest layer: it imports none of the other packages and can be used without actors.
"""

lazy from _tenure.lazy_names import list_package as _list_package

lazy from ._budgets._budget import Budget
lazy from ._budgets._errors import BudgetClosed, BudgetExhausted, BudgetRefusal, QueueClosed, WaitExpired
lazy from ._budgets._key import BudgetKey
lazy from ._budgets._limits import BudgetLimits, Rate, Reserve
lazy from ._budgets._permit import Permit
lazy from ._budgets._snapshot import BudgetSnapshot
lazy from ._diagnostics._diagnostics import DiagnosticsOptions, DiagnosticsSnapshot
lazy from ._diagnostics._metrics import RuntimeMetrics
lazy from ._diagnostics._sampler import DiagnosticsSampler
lazy from ._diagnostics._sources import DiagnosticsSources
lazy from ._errors import (
    AlreadyInTrio,
    ConfigInvalid,
    ContractViolation,
    FormatTooNew,
    GroupClosed,
    GroupPoisoned,
    InvalidArgument,
    InvalidSchedule,
    LifecycleError,
    MemoryVariableInvalid,
    MetricsUnavailable,
    OperationalError,
    ReportMalformed,
    ScheduleNotRunning,
    TaskDidNotComplete,
    TransitionRefused,
)
lazy from ._files._envelope import ENVELOPE_FORMAT, Envelope, read_envelope, seal_envelope
lazy from ._files._errors import (
    Committed,
    DirectoryInUse,
    EnvelopeCorrupt,
    EnvelopeMissing,
    EnvelopeUnreadable,
    PersistFailed,
    PersistStep,
)
lazy from ._files._layer import FileData, FileKind, FileLayer, FileStatus, LocalFiles, OpenFile
lazy from ._files._persist import persist
lazy from ._files._sweep import DirectoryLock, SweptTemporaries, lock_directory, sweep_temporaries
lazy from ._lanes._errors import (
    LaneClosed,
    LaneFull,
    LaneQueueTimedOut,
    LaneRefusal,
    LaneTaskTimedOut,
    LaneTimedOut,
    LeaseExpired,
    WorkerDied,
    WorkFailed,
)
lazy from ._lanes._isolated import IsolatedLane, LaneShutdown
lazy from ._lanes._lane import Lane
lazy from ._lanes._lane_set import Lanes, LaneSet
lazy from ._lanes._policy import LaneKind, LanePolicy, LaneSettings
lazy from ._lanes._process import ProcessLane
lazy from ._lanes._snapshot import LaneSnapshot
lazy from ._lanes._thread import DedicatedThread, ThreadStop
lazy from ._machine._memory import MemoryLimit, MemoryPolicy
lazy from ._metadata._errors import (
    MetadataAlreadyRunning,
    MetadataClosed,
    MetadataCommitUnknown,
    MetadataFenced,
    MetadataQueueFull,
    MetadataWaitersFull,
    MetadataWriteFailed,
)
lazy from ._metadata._receipt import MetadataReceipt
lazy from ._metadata._store import FileStore, MetadataStore
lazy from ._metadata._targets import MetadataTargets
lazy from ._metadata._types import (
    CommitOutcomeUnknown,
    Durable,
    FailedBeforeCommit,
    LoadedMetadata,
    MetadataOutcome,
    MetadataSettings,
    MetadataShutdown,
    MetadataSnapshot,
    MetadataWrite,
    TargetConflict,
)
lazy from ._metadata._writer import MetadataWriter, RunBlocking
lazy from ._metrics._collector import metrics_page
lazy from ._metrics._histogram import Histogram
lazy from ._queues._item import BudgetedItem, Pushed, QueueSnapshot, Rejected
lazy from ._queues._policies import QueuePolicy, close_slow_consumer, coalesce, coalesce_latest, drop_stale
lazy from ._queues._queue import BudgetedQueue
lazy from ._report._outcomes import Outcome, Outcomes
lazy from ._report._report import BlockingTask, RemainingTask, ShutdownReport
lazy from ._runtime._config import RuntimeConfig, RuntimePlan
lazy from ._runtime._context import ServiceContext
lazy from ._runtime._resources import RuntimeResources
lazy from ._runtime._runtime import Runtime, RuntimeHandle, open_runtime
lazy from ._schedules._backlog import MissedTicks, RunNowAnswer, bounded_catch_up
lazy from ._schedules._cron import Cron
lazy from ._schedules._registry import Schedules
lazy from ._schedules._run import ScheduleControl
lazy from ._schedules._schedule import Schedule
lazy from ._schedules._settings import ScheduleSettings, Trigger
lazy from ._schedules._snapshot import ScheduleSnapshot, ScheduleState
lazy from ._schedules._trigger import FixedDelay, FixedRate
lazy from ._service._critical import (
    CriticalFailure,
    CriticalFailures,
    spawn_critical,
    spawn_critical_service,
    spawn_monitor,
)
lazy from ._service._service import RecoveryPolicy, ServiceLifecycle, ShutdownRequest
lazy from ._service._settings import ServiceSettings
lazy from ._service._state import ServiceState
lazy from ._service._tasks import ServiceServer
lazy from ._tasks._deadline import ShutdownDeadline
lazy from ._tasks._group import TaskGroup
lazy from ._tasks._operation import Operation
lazy from ._tasks._spawner import TaskSpawner
lazy from ._tasks._task import StopMode, TaskHandle, TaskKind
lazy from ._util._exceptions import leaves
lazy from ._util._logs import EventLog

__all__ = [
    "ENVELOPE_FORMAT", "AlreadyInTrio", "BlockingTask", "Budget", "BudgetClosed", "BudgetExhausted", "BudgetKey",
    "BudgetLimits", "BudgetRefusal", "BudgetSnapshot", "BudgetedItem", "BudgetedQueue", "CommitOutcomeUnknown",
    "Committed", "ConfigInvalid", "ContractViolation", "CriticalFailure", "CriticalFailures", "Cron", "DedicatedThread",
    "DiagnosticsOptions", "DiagnosticsSampler", "DiagnosticsSnapshot", "DiagnosticsSources", "DirectoryInUse",
    "DirectoryLock", "Durable", "Envelope", "EnvelopeCorrupt", "EnvelopeMissing", "EnvelopeUnreadable", "EventLog",
    "FailedBeforeCommit", "FileData", "FileKind", "FileLayer", "FileStatus", "FileStore", "FixedDelay", "FixedRate",
    "FormatTooNew", "GroupClosed", "GroupPoisoned", "Histogram", "InvalidArgument", "InvalidSchedule", "IsolatedLane",
    "Lane", "LaneClosed", "LaneFull", "LaneKind", "LanePolicy", "LaneQueueTimedOut", "LaneRefusal", "LaneSet",
    "LaneSettings", "LaneShutdown", "LaneSnapshot", "LaneTaskTimedOut", "LaneTimedOut", "Lanes", "LeaseExpired",
    "LifecycleError", "LoadedMetadata", "LocalFiles", "MemoryLimit", "MemoryPolicy", "MemoryVariableInvalid",
    "MetadataAlreadyRunning", "MetadataClosed", "MetadataCommitUnknown", "MetadataFenced", "MetadataOutcome",
    "MetadataQueueFull", "MetadataReceipt", "MetadataSettings", "MetadataShutdown", "MetadataSnapshot", "MetadataStore",
    "MetadataTargets", "MetadataWaitersFull", "MetadataWrite", "MetadataWriteFailed", "MetadataWriter",
    "MetricsUnavailable", "MissedTicks", "OpenFile", "Operation", "OperationalError", "Outcome", "Outcomes", "Permit",
    "PersistFailed", "PersistStep", "ProcessLane", "Pushed", "QueueClosed", "QueuePolicy", "QueueSnapshot", "Rate",
    "RecoveryPolicy", "Rejected", "RemainingTask", "ReportMalformed", "Reserve", "RunBlocking", "RunNowAnswer",
    "Runtime", "RuntimeConfig", "RuntimeHandle", "RuntimeMetrics", "RuntimePlan", "RuntimeResources", "Schedule",
    "ScheduleControl", "ScheduleNotRunning", "ScheduleSettings", "ScheduleSnapshot", "ScheduleState", "Schedules",
    "ServiceContext", "ServiceLifecycle", "ServiceServer", "ServiceSettings", "ServiceState", "ShutdownDeadline",
    "ShutdownReport", "ShutdownRequest", "StopMode", "SweptTemporaries", "TargetConflict", "TaskDidNotComplete",
    "TaskGroup", "TaskHandle", "TaskKind", "TaskSpawner", "ThreadStop", "TransitionRefused", "Trigger", "WaitExpired",
    "WorkFailed", "WorkerDied", "bounded_catch_up", "close_slow_consumer", "coalesce", "coalesce_latest", "drop_stale",
    "leaves", "lock_directory", "metrics_page", "open_runtime", "persist", "read_envelope", "seal_envelope",
    "spawn_critical", "spawn_critical_service", "spawn_monitor", "sweep_temporaries",
]  # fmt: skip


def __dir__() -> list[str]:
    return _list_package(__name__)
