"""How work is owned, bounded and ended: the runtime, its tree of task groups, the one deadline, the report."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "ENVELOPE_FORMAT",
    "LAST_GENERATION",
    "MEMORY_VARIABLE",
    "AlreadyInTrio",
    "AlreadyRun",
    "AmountInvalid",
    "AnswerTooLarge",
    "BlockingState",
    "BlockingTask",
    "Budget",
    "BudgetClosed",
    "BudgetExhausted",
    "BudgetInvalid",
    "BudgetKey",
    "BudgetKeyInUse",
    "BudgetKeysExhausted",
    "BudgetLimits",
    "BudgetRefusal",
    "BudgetRule",
    "BudgetSnapshot",
    "BudgetedItem",
    "BudgetedQueue",
    "BudgetsSection",
    "CommitOutcomeUnknown",
    "Committed",
    "ComponentSection",
    "ComponentState",
    "ConfigInvalid",
    "ContractViolation",
    "CriticalFailure",
    "CriticalFailures",
    "CriticalKind",
    "Cron",
    "CronUnavailable",
    "DedicatedThread",
    "DedicatedThreadsExhausted",
    "DependenciesExhausted",
    "DetailsSection",
    "DiagnosticsInvalid",
    "DiagnosticsOptions",
    "DiagnosticsSampler",
    "DiagnosticsSnapshot",
    "DiagnosticsSources",
    "DifferentTree",
    "Dimension",
    "DirectoryInUse",
    "DirectoryLock",
    "DrainLease",
    "Durable",
    "Envelope",
    "EnvelopeCorrupt",
    "EnvelopeMissing",
    "EnvelopeUnreadable",
    "EventLog",
    "FailedBeforeCommit",
    "FenceReason",
    "FenceStands",
    "FileData",
    "FileKind",
    "FileLayer",
    "FileStatus",
    "FileStore",
    "FixedDelay",
    "FixedRate",
    "FormatTooNew",
    "GenerationConflict",
    "GenerationsExhausted",
    "GroupClosed",
    "GroupPoisoned",
    "GroupTask",
    "Histogram",
    "InvalidSchedule",
    "IsolatedLane",
    "KeyRetirement",
    "KindCounts",
    "Lane",
    "LaneCallCancelled",
    "LaneClosed",
    "LaneFull",
    "LaneKind",
    "LaneManaged",
    "LaneMisused",
    "LaneName",
    "LanePolicy",
    "LaneQueueTimedOut",
    "LaneRefusal",
    "LaneSet",
    "LaneSettings",
    "LaneSettingsInvalid",
    "LaneShutdown",
    "LaneSnapshot",
    "LaneTask",
    "LaneTaskTimedOut",
    "LaneTimedOut",
    "Lanes",
    "LanesGone",
    "LanesSection",
    "LanesSnapshot",
    "LanesSource",
    "LeaseExhausted",
    "LeaseExpired",
    "LifecycleError",
    "LoadedMetadata",
    "LocalFiles",
    "LocalMachine",
    "LongRunningRefused",
    "MachineView",
    "MemoryInvalid",
    "MemoryLimit",
    "MemoryPolicy",
    "MemorySection",
    "MemorySource",
    "MemoryTooSmall",
    "MemoryUndetected",
    "MemoryVariableInvalid",
    "MetadataAlreadyRunning",
    "MetadataBytesExceeded",
    "MetadataClosed",
    "MetadataCommitUnknown",
    "MetadataDeadlineExceeded",
    "MetadataFenced",
    "MetadataObservation",
    "MetadataOutcome",
    "MetadataQueueFull",
    "MetadataReceipt",
    "MetadataRequestInvalid",
    "MetadataResource",
    "MetadataSection",
    "MetadataSettings",
    "MetadataShutdown",
    "MetadataSnapshot",
    "MetadataSource",
    "MetadataStore",
    "MetadataTargetTaken",
    "MetadataTargets",
    "MetadataTargetsFull",
    "MetadataTargetsStats",
    "MetadataUnreadable",
    "MetadataWaitersFull",
    "MetadataWrite",
    "MetadataWriteFailed",
    "MetadataWriter",
    "MetricsUnavailable",
    "MissedTicks",
    "MonitorMisplaced",
    "NameBlank",
    "ObserverRefused",
    "OpenFile",
    "Operation",
    "OperationBound",
    "OperationClosed",
    "OperationEnd",
    "OperationOutcome",
    "OperationOutcomes",
    "OperationalError",
    "Outcome",
    "Outcomes",
    "Permit",
    "PermitSpent",
    "PersistFailed",
    "PersistStep",
    "ProcessLane",
    "Pushed",
    "QueueClosed",
    "QueueInvalid",
    "QueuePolicy",
    "QueueSnapshot",
    "Rate",
    "RecoveryPolicy",
    "Rejected",
    "RemainingTask",
    "ReportMalformed",
    "Reserve",
    "Retirement",
    "RunBlocking",
    "RunNowAnswer",
    "Runtime",
    "RuntimeConfig",
    "RuntimeHandle",
    "RuntimeMetrics",
    "RuntimePlan",
    "RuntimeResources",
    "Schedule",
    "ScheduleControl",
    "ScheduleInUse",
    "ScheduleNotRunning",
    "ScheduleObserver",
    "ScheduleSettings",
    "ScheduleSnapshot",
    "ScheduleState",
    "Schedules",
    "SchedulesActive",
    "SchedulesSection",
    "SchedulesSource",
    "Scope",
    "ServiceContext",
    "ServiceLifecycle",
    "ServiceObserverRefused",
    "ServiceSection",
    "ServiceServer",
    "ServiceSettings",
    "ServiceStarted",
    "ServiceState",
    "ServiceTransition",
    "Settled",
    "ShutdownDeadline",
    "ShutdownReason",
    "ShutdownReport",
    "ShutdownRequest",
    "ShutdownSection",
    "SignalsUnavailable",
    "SpawnedTask",
    "StopMode",
    "StopToken",
    "SubscribersExhausted",
    "SweptTemporaries",
    "TargetConflict",
    "TargetsSection",
    "TaskDetail",
    "TaskDidNotComplete",
    "TaskGroup",
    "TaskHandle",
    "TaskKind",
    "TaskRecord",
    "TaskSpawner",
    "TasksSection",
    "ThreadStop",
    "TooManySchedules",
    "TransitionRefused",
    "Trigger",
    "Unobserved",
    "Wait",
    "WaitExpired",
    "WatchedTask",
    "WorkFailed",
    "WorkNotPortable",
    "WorkerDied",
    "available_parallelism",
    "bounded_catch_up",
    "close_slow_consumer",
    "coalesce",
    "coalesce_latest",
    "current_trace_id",
    "detect_memory_limit",
    "diagnose",
    "drop_stale",
    "ensure_directory",
    "leaves",
    "lock_directory",
    "metrics_page",
    "open_runtime",
    "persist",
    "read_envelope",
    "scope_until",
    "seal_envelope",
    "spawn_critical",
    "spawn_critical_service",
    "spawn_monitor",
    "sweep_temporaries",
    "task_stack",
]

if TYPE_CHECKING:
    from ._budgets._budget import Budget
    from ._budgets._errors import (
        AmountInvalid,
        BudgetClosed,
        BudgetExhausted,
        BudgetInvalid,
        BudgetKeyInUse,
        BudgetKeysExhausted,
        BudgetRefusal,
        BudgetRule,
        DifferentTree,
        Dimension,
        PermitSpent,
        QueueClosed,
        QueueInvalid,
        WaitExpired,
    )
    from ._budgets._key import BudgetKey, KeyRetirement
    from ._budgets._limits import BudgetLimits, Rate, Reserve
    from ._budgets._permit import Permit
    from ._budgets._snapshot import BudgetSnapshot
    from ._diagnostics._diagnostics import DiagnosticsOptions, DiagnosticsSnapshot, diagnose
    from ._diagnostics._errors import DiagnosticsInvalid
    from ._diagnostics._metrics import RuntimeMetrics
    from ._diagnostics._sampler import DiagnosticsSampler
    from ._diagnostics._sections import (
        BudgetsSection,
        ComponentSection,
        ComponentState,
        DetailsSection,
        KindCounts,
        LanesSection,
        MemorySection,
        MetadataSection,
        SchedulesSection,
        Scope,
        ServiceSection,
        ShutdownReason,
        ShutdownSection,
        TargetsSection,
        TaskDetail,
        TasksSection,
    )
    from ._diagnostics._sources import DiagnosticsSources, LanesSource, MetadataSource, SchedulesSource
    from ._errors import (
        AlreadyInTrio,
        AlreadyRun,
        ConfigInvalid,
        ContractViolation,
        FormatTooNew,
        GroupClosed,
        GroupPoisoned,
        LifecycleError,
        NameBlank,
        ObserverRefused,
        OperationalError,
        OperationBound,
        OperationClosed,
        ReportMalformed,
        SignalsUnavailable,
        TaskDidNotComplete,
    )
    from ._files._envelope import ENVELOPE_FORMAT, Envelope, read_envelope, seal_envelope
    from ._files._errors import (
        Committed,
        DirectoryInUse,
        EnvelopeCorrupt,
        EnvelopeMissing,
        EnvelopeUnreadable,
        PersistFailed,
        PersistStep,
    )
    from ._files._layer import FileData, FileKind, FileLayer, FileStatus, LocalFiles, OpenFile
    from ._files._persist import ensure_directory, persist
    from ._files._sweep import DirectoryLock, SweptTemporaries, lock_directory, sweep_temporaries
    from ._lanes._drain_lease import DrainLease
    from ._lanes._errors import (
        AnswerTooLarge,
        DedicatedThreadsExhausted,
        LaneCallCancelled,
        LaneClosed,
        LaneFull,
        LaneManaged,
        LaneMisused,
        LaneQueueTimedOut,
        LaneRefusal,
        LaneSettingsInvalid,
        LanesGone,
        LaneTaskTimedOut,
        LaneTimedOut,
        LeaseExhausted,
        LeaseExpired,
        LongRunningRefused,
        WorkerDied,
        WorkFailed,
        WorkNotPortable,
    )
    from ._lanes._isolated import IsolatedLane, LaneShutdown
    from ._lanes._lane import Lane
    from ._lanes._lane_set import Lanes, LaneSet
    from ._lanes._policy import LaneKind, LaneName, LanePolicy, LaneSettings
    from ._lanes._process import ProcessLane
    from ._lanes._snapshot import LaneSnapshot, LanesSnapshot, LaneTask
    from ._lanes._thread import DedicatedThread, ThreadStop
    from ._machine._machine import LocalMachine, MachineView
    from ._machine._memory import MemoryLimit, MemoryPolicy, MemorySource
    from ._machine._memory_detection import detect_memory_limit
    from ._machine._memory_errors import (
        MEMORY_VARIABLE,
        MemoryInvalid,
        MemoryTooSmall,
        MemoryUndetected,
        MemoryVariableInvalid,
    )
    from ._machine._parallelism import available_parallelism
    from ._metadata._errors import (
        FenceReason,
        FenceStands,
        GenerationConflict,
        GenerationsExhausted,
        MetadataAlreadyRunning,
        MetadataBytesExceeded,
        MetadataClosed,
        MetadataCommitUnknown,
        MetadataDeadlineExceeded,
        MetadataFenced,
        MetadataQueueFull,
        MetadataRequestInvalid,
        MetadataTargetsFull,
        MetadataTargetTaken,
        MetadataUnreadable,
        MetadataWaitersFull,
        MetadataWriteFailed,
    )
    from ._metadata._receipt import MetadataReceipt
    from ._metadata._store import FileStore, MetadataStore
    from ._metadata._targets import MetadataTargets
    from ._metadata._types import (
        LAST_GENERATION,
        CommitOutcomeUnknown,
        Durable,
        FailedBeforeCommit,
        LoadedMetadata,
        MetadataObservation,
        MetadataOutcome,
        MetadataResource,
        MetadataSettings,
        MetadataShutdown,
        MetadataSnapshot,
        MetadataTargetsStats,
        MetadataWrite,
        Retirement,
        Settled,
        TargetConflict,
        Unobserved,
    )
    from ._metadata._writer import MetadataWriter, RunBlocking
    from ._metrics._errors import MetricsUnavailable
    from ._metrics._histogram import Histogram
    from ._metrics._page import metrics_page
    from ._queues._item import BudgetedItem, Pushed, QueueSnapshot, Rejected
    from ._queues._policies import QueuePolicy, Wait, close_slow_consumer, coalesce, coalesce_latest, drop_stale
    from ._queues._queue import BudgetedQueue
    from ._report._outcomes import Outcome, Outcomes
    from ._report._report import BlockingState, BlockingTask, RemainingTask, ShutdownReport
    from ._runtime._config import RuntimeConfig, RuntimePlan
    from ._runtime._context import ServiceContext
    from ._runtime._resources import RuntimeResources
    from ._runtime._runtime import Runtime, RuntimeHandle, open_runtime
    from ._schedules._backlog import MissedTicks, RunNowAnswer, bounded_catch_up
    from ._schedules._cron import Cron
    from ._schedules._errors import (
        CronUnavailable,
        InvalidSchedule,
        ScheduleInUse,
        ScheduleNotRunning,
        SchedulesActive,
        TooManySchedules,
    )
    from ._schedules._registry import ScheduleObserver, Schedules
    from ._schedules._run import ScheduleControl
    from ._schedules._schedule import Schedule
    from ._schedules._settings import ScheduleSettings, Trigger
    from ._schedules._snapshot import ScheduleSnapshot, ScheduleState
    from ._schedules._trigger import FixedDelay, FixedRate
    from ._service._critical import (
        CriticalFailure,
        CriticalFailures,
        CriticalKind,
        spawn_critical,
        spawn_critical_service,
        spawn_monitor,
    )
    from ._service._errors import (
        DependenciesExhausted,
        MonitorMisplaced,
        ServiceObserverRefused,
        ServiceStarted,
        SubscribersExhausted,
        TransitionRefused,
    )
    from ._service._service import RecoveryPolicy, ServiceLifecycle, ShutdownRequest
    from ._service._settings import ServiceSettings
    from ._service._state import ServiceState, ServiceTransition
    from ._service._tasks import ServiceServer
    from ._tasks._deadline import ShutdownDeadline
    from ._tasks._deadline_scope import scope_until
    from ._tasks._group import TaskGroup
    from ._tasks._operation import Operation, OperationEnd, OperationOutcome, OperationOutcomes
    from ._tasks._spawner import SpawnedTask, StopToken, TaskSpawner
    from ._tasks._stack import task_stack
    from ._tasks._task import GroupTask, StopMode, TaskHandle, TaskKind, TaskRecord, WatchedTask
    from ._util._exceptions import leaves
    from ._util._logs import EventLog, current_trace_id
else:
    from ._util._lazy import lazily

    # A name is loaded with its module when it is first used: an import of the package alone costs little.
    _PLACES = {
        "_budgets._budget": "Budget",
        "_budgets._errors": (
            "AmountInvalid BudgetClosed BudgetExhausted BudgetInvalid BudgetKeyInUse BudgetKeysExhausted BudgetRefusal "
            "BudgetRule DifferentTree Dimension PermitSpent QueueClosed QueueInvalid WaitExpired"
        ),
        "_budgets._key": "BudgetKey KeyRetirement",
        "_budgets._limits": "BudgetLimits Rate Reserve",
        "_budgets._permit": "Permit",
        "_budgets._snapshot": "BudgetSnapshot",
        "_diagnostics._diagnostics": "DiagnosticsOptions DiagnosticsSnapshot diagnose",
        "_diagnostics._errors": "DiagnosticsInvalid",
        "_diagnostics._metrics": "RuntimeMetrics",
        "_diagnostics._sampler": "DiagnosticsSampler",
        "_diagnostics._sections": (
            "BudgetsSection ComponentSection ComponentState DetailsSection KindCounts LanesSection MemorySection "
            "MetadataSection SchedulesSection Scope ServiceSection ShutdownReason ShutdownSection TargetsSection "
            "TaskDetail TasksSection"
        ),
        "_diagnostics._sources": "DiagnosticsSources LanesSource MetadataSource SchedulesSource",
        "_errors": (
            "AlreadyInTrio AlreadyRun ConfigInvalid ContractViolation FormatTooNew GroupClosed GroupPoisoned "
            "LifecycleError NameBlank ObserverRefused OperationBound OperationClosed OperationalError ReportMalformed "
            "SignalsUnavailable TaskDidNotComplete"
        ),
        "_files._envelope": "ENVELOPE_FORMAT Envelope read_envelope seal_envelope",
        "_files._errors": (
            "Committed DirectoryInUse EnvelopeCorrupt EnvelopeMissing EnvelopeUnreadable PersistFailed PersistStep"
        ),
        "_files._layer": "FileData FileKind FileLayer FileStatus LocalFiles OpenFile",
        "_files._persist": "ensure_directory persist",
        "_files._sweep": "DirectoryLock SweptTemporaries lock_directory sweep_temporaries",
        "_lanes._drain_lease": "DrainLease",
        "_lanes._errors": (
            "AnswerTooLarge DedicatedThreadsExhausted LaneCallCancelled LaneClosed LaneFull LaneManaged LaneMisused "
            "LaneQueueTimedOut LaneRefusal LaneSettingsInvalid LaneTaskTimedOut LaneTimedOut LanesGone LeaseExhausted "
            "LeaseExpired LongRunningRefused WorkFailed WorkNotPortable WorkerDied"
        ),
        "_lanes._isolated": "IsolatedLane LaneShutdown",
        "_lanes._lane": "Lane",
        "_lanes._lane_set": "LaneSet Lanes",
        "_lanes._policy": "LaneKind LaneName LanePolicy LaneSettings",
        "_lanes._process": "ProcessLane",
        "_lanes._snapshot": "LaneSnapshot LaneTask LanesSnapshot",
        "_lanes._thread": "DedicatedThread ThreadStop",
        "_machine._machine": "LocalMachine MachineView",
        "_machine._memory": "MemoryLimit MemoryPolicy MemorySource",
        "_machine._memory_detection": "detect_memory_limit",
        "_machine._memory_errors": (
            "MEMORY_VARIABLE MemoryInvalid MemoryTooSmall MemoryUndetected MemoryVariableInvalid"
        ),
        "_machine._parallelism": "available_parallelism",
        "_metadata._errors": (
            "FenceReason FenceStands GenerationConflict GenerationsExhausted MetadataAlreadyRunning "
            "MetadataBytesExceeded MetadataClosed MetadataCommitUnknown MetadataDeadlineExceeded MetadataFenced "
            "MetadataQueueFull MetadataRequestInvalid MetadataTargetTaken MetadataTargetsFull MetadataUnreadable "
            "MetadataWaitersFull MetadataWriteFailed"
        ),
        "_metadata._receipt": "MetadataReceipt",
        "_metadata._store": "FileStore MetadataStore",
        "_metadata._targets": "MetadataTargets",
        "_metadata._types": (
            "CommitOutcomeUnknown Durable FailedBeforeCommit LAST_GENERATION LoadedMetadata MetadataObservation "
            "MetadataOutcome MetadataResource MetadataSettings MetadataShutdown MetadataSnapshot MetadataTargetsStats "
            "MetadataWrite Retirement Settled TargetConflict Unobserved"
        ),
        "_metadata._writer": "MetadataWriter RunBlocking",
        "_metrics._errors": "MetricsUnavailable",
        "_metrics._histogram": "Histogram",
        "_metrics._page": "metrics_page",
        "_queues._item": "BudgetedItem Pushed QueueSnapshot Rejected",
        "_queues._policies": "QueuePolicy Wait close_slow_consumer coalesce coalesce_latest drop_stale",
        "_queues._queue": "BudgetedQueue",
        "_report._outcomes": "Outcome Outcomes",
        "_report._report": "BlockingState BlockingTask RemainingTask ShutdownReport",
        "_runtime._config": "RuntimeConfig RuntimePlan",
        "_runtime._context": "ServiceContext",
        "_runtime._resources": "RuntimeResources",
        "_runtime._runtime": "Runtime RuntimeHandle open_runtime",
        "_schedules._backlog": "MissedTicks RunNowAnswer bounded_catch_up",
        "_schedules._cron": "Cron",
        "_schedules._errors": (
            "CronUnavailable InvalidSchedule ScheduleInUse ScheduleNotRunning SchedulesActive TooManySchedules"
        ),
        "_schedules._registry": "ScheduleObserver Schedules",
        "_schedules._run": "ScheduleControl",
        "_schedules._schedule": "Schedule",
        "_schedules._settings": "ScheduleSettings Trigger",
        "_schedules._snapshot": "ScheduleSnapshot ScheduleState",
        "_schedules._trigger": "FixedDelay FixedRate",
        "_service._critical": (
            "CriticalFailure CriticalFailures CriticalKind spawn_critical spawn_critical_service spawn_monitor"
        ),
        "_service._errors": (
            "DependenciesExhausted MonitorMisplaced ServiceObserverRefused ServiceStarted SubscribersExhausted "
            "TransitionRefused"
        ),
        "_service._service": "RecoveryPolicy ServiceLifecycle ShutdownRequest",
        "_service._settings": "ServiceSettings",
        "_service._state": "ServiceState ServiceTransition",
        "_service._tasks": "ServiceServer",
        "_tasks._deadline": "ShutdownDeadline",
        "_tasks._deadline_scope": "scope_until",
        "_tasks._group": "TaskGroup",
        "_tasks._operation": "Operation OperationEnd OperationOutcome OperationOutcomes",
        "_tasks._spawner": "SpawnedTask StopToken TaskSpawner",
        "_tasks._stack": "task_stack",
        "_tasks._task": "GroupTask StopMode TaskHandle TaskKind TaskRecord WatchedTask",
        "_util._exceptions": "leaves",
        "_util._logs": "EventLog current_trace_id",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
