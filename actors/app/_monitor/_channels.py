"""What the commands need of `actors.app._channels`. A package exports lazily only from its own modules."""

from __future__ import annotations

from actors.app._channels._adapter import ChannelJobs as ChannelJobs
from actors.app._channels._import._export import ExportedQueue as ExportedQueue, export_jobs as export_jobs
