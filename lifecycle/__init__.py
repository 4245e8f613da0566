"""Task ownership, resource limits and graceful shutdown for Trio services.

A `Runtime` owns a tree of task groups that stop within one deadline and produce a `ShutdownReport`. Each component gets
a `ServiceContext`, which provides budgets, lanes (thread and process pools), schedules and diagnostics. This is
Tenure's lowest layer: it imports none of the other packages and can be used without actors.
"""

TYPE_CHECKING = False  # importing typing would delay `tenure tubes`
if TYPE_CHECKING:
    from ._budgets._budget import Budget as Budget
    from ._budgets._errors import (
        BudgetClosed as BudgetClosed,
        BudgetExhausted as BudgetExhausted,
        BudgetRefusal as BudgetRefusal,
        QueueClosed as QueueClosed,
        WaitExpired as WaitExpired,
    )
    from ._budgets._key import BudgetKey as BudgetKey
    from ._budgets._limits import BudgetLimits as BudgetLimits, Rate as Rate, Reserve as Reserve
    from ._budgets._permit import Permit as Permit
    from ._budgets._snapshot import BudgetSnapshot as BudgetSnapshot
    from ._diagnostics._diagnostics import (
        DiagnosticsOptions as DiagnosticsOptions,
        DiagnosticsSnapshot as DiagnosticsSnapshot,
    )
    from ._diagnostics._metrics import RuntimeMetrics as RuntimeMetrics
    from ._diagnostics._sampler import DiagnosticsSampler as DiagnosticsSampler
    from ._diagnostics._sources import DiagnosticsSources as DiagnosticsSources
    from ._errors import (
        AlreadyInTrio as AlreadyInTrio,
        ConfigInvalid as ConfigInvalid,
        ContractViolation as ContractViolation,
        FormatTooNew as FormatTooNew,
        GroupClosed as GroupClosed,
        GroupPoisoned as GroupPoisoned,
        InvalidArgument as InvalidArgument,
        InvalidSchedule as InvalidSchedule,
        LifecycleError as LifecycleError,
        MemoryVariableInvalid as MemoryVariableInvalid,
        MetricsUnavailable as MetricsUnavailable,
        OperationalError as OperationalError,
        ReportMalformed as ReportMalformed,
        ScheduleNotRunning as ScheduleNotRunning,
        TaskDidNotComplete as TaskDidNotComplete,
        TransitionRefused as TransitionRefused,
    )
    from ._files._envelope import (
        ENVELOPE_FORMAT as ENVELOPE_FORMAT,
        Envelope as Envelope,
        read_envelope as read_envelope,
        seal_envelope as seal_envelope,
    )
    from ._files._errors import (
        Committed as Committed,
        DirectoryInUse as DirectoryInUse,
        EnvelopeCorrupt as EnvelopeCorrupt,
        EnvelopeMissing as EnvelopeMissing,
        EnvelopeUnreadable as EnvelopeUnreadable,
        PersistFailed as PersistFailed,
        PersistStep as PersistStep,
    )
    from ._files._layer import (
        FileData as FileData,
        FileKind as FileKind,
        FileLayer as FileLayer,
        FileStatus as FileStatus,
        LocalFiles as LocalFiles,
        OpenFile as OpenFile,
    )
    from ._files._persist import persist as persist
    from ._files._sweep import (
        DirectoryLock as DirectoryLock,
        SweptTemporaries as SweptTemporaries,
        lock_directory as lock_directory,
        sweep_temporaries as sweep_temporaries,
    )
    from ._lanes._errors import (
        LaneClosed as LaneClosed,
        LaneFull as LaneFull,
        LaneQueueTimedOut as LaneQueueTimedOut,
        LaneRefusal as LaneRefusal,
        LaneTaskTimedOut as LaneTaskTimedOut,
        LaneTimedOut as LaneTimedOut,
        LeaseExpired as LeaseExpired,
        WorkerDied as WorkerDied,
        WorkFailed as WorkFailed,
    )
    from ._lanes._isolated import IsolatedLane as IsolatedLane, LaneShutdown as LaneShutdown
    from ._lanes._lane import Lane as Lane
    from ._lanes._lane_set import Lanes as Lanes, LaneSet as LaneSet
    from ._lanes._policy import LaneKind as LaneKind, LanePolicy as LanePolicy, LaneSettings as LaneSettings
    from ._lanes._process import ProcessLane as ProcessLane
    from ._lanes._snapshot import LaneSnapshot as LaneSnapshot
    from ._lanes._thread import DedicatedThread as DedicatedThread, ThreadStop as ThreadStop
    from ._machine._memory import MemoryLimit as MemoryLimit, MemoryPolicy as MemoryPolicy
    from ._metadata._errors import (
        MetadataAlreadyRunning as MetadataAlreadyRunning,
        MetadataClosed as MetadataClosed,
        MetadataCommitUnknown as MetadataCommitUnknown,
        MetadataFenced as MetadataFenced,
        MetadataQueueFull as MetadataQueueFull,
        MetadataWaitersFull as MetadataWaitersFull,
        MetadataWriteFailed as MetadataWriteFailed,
    )
    from ._metadata._receipt import MetadataReceipt as MetadataReceipt
    from ._metadata._store import FileStore as FileStore, MetadataStore as MetadataStore
    from ._metadata._targets import MetadataTargets as MetadataTargets
    from ._metadata._types import (
        CommitOutcomeUnknown as CommitOutcomeUnknown,
        Durable as Durable,
        FailedBeforeCommit as FailedBeforeCommit,
        LoadedMetadata as LoadedMetadata,
        MetadataOutcome as MetadataOutcome,
        MetadataSettings as MetadataSettings,
        MetadataShutdown as MetadataShutdown,
        MetadataSnapshot as MetadataSnapshot,
        MetadataWrite as MetadataWrite,
        TargetConflict as TargetConflict,
    )
    from ._metadata._writer import MetadataWriter as MetadataWriter, RunBlocking as RunBlocking
    from ._metrics._collector import metrics_page as metrics_page
    from ._metrics._histogram import Histogram as Histogram
    from ._queues._item import (
        BudgetedItem as BudgetedItem,
        Pushed as Pushed,
        QueueSnapshot as QueueSnapshot,
        Rejected as Rejected,
    )
    from ._queues._policies import (
        QueuePolicy as QueuePolicy,
        close_slow_consumer as close_slow_consumer,
        coalesce as coalesce,
        coalesce_latest as coalesce_latest,
        drop_stale as drop_stale,
    )
    from ._queues._queue import BudgetedQueue as BudgetedQueue
    from ._report._outcomes import Outcome as Outcome, Outcomes as Outcomes
    from ._report._report import (
        BlockingTask as BlockingTask,
        RemainingTask as RemainingTask,
        ShutdownReport as ShutdownReport,
    )
    from ._runtime._config import RuntimeConfig as RuntimeConfig, RuntimePlan as RuntimePlan
    from ._runtime._context import ServiceContext as ServiceContext
    from ._runtime._resources import RuntimeResources as RuntimeResources
    from ._runtime._runtime import Runtime as Runtime, RuntimeHandle as RuntimeHandle, open_runtime as open_runtime
    from ._schedules._backlog import (
        MissedTicks as MissedTicks,
        RunNowAnswer as RunNowAnswer,
        bounded_catch_up as bounded_catch_up,
    )
    from ._schedules._cron import Cron as Cron
    from ._schedules._registry import Schedules as Schedules
    from ._schedules._run import ScheduleControl as ScheduleControl
    from ._schedules._schedule import Schedule as Schedule
    from ._schedules._settings import ScheduleSettings as ScheduleSettings, Trigger as Trigger
    from ._schedules._snapshot import ScheduleSnapshot as ScheduleSnapshot, ScheduleState as ScheduleState
    from ._schedules._trigger import FixedDelay as FixedDelay, FixedRate as FixedRate
    from ._service._critical import (
        CriticalFailure as CriticalFailure,
        CriticalFailures as CriticalFailures,
        spawn_critical as spawn_critical,
        spawn_critical_service as spawn_critical_service,
        spawn_monitor as spawn_monitor,
    )
    from ._service._service import (
        RecoveryPolicy as RecoveryPolicy,
        ServiceLifecycle as ServiceLifecycle,
        ShutdownRequest as ShutdownRequest,
    )
    from ._service._settings import ServiceSettings as ServiceSettings
    from ._service._state import ServiceState as ServiceState
    from ._service._tasks import ServiceServer as ServiceServer
    from ._tasks._deadline import ShutdownDeadline as ShutdownDeadline
    from ._tasks._group import TaskGroup as TaskGroup
    from ._tasks._operation import Operation as Operation
    from ._tasks._spawner import TaskSpawner as TaskSpawner
    from ._tasks._task import StopMode as StopMode, TaskHandle as TaskHandle, TaskKind as TaskKind
    from ._util._exceptions import leaves as leaves
    from ._util._logs import EventLog as EventLog
else:
    from ._util._lazy import export_lazily

    export_lazily()
