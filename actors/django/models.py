"""Django sends `post_migrate` only for an application that has this module. The job tables have no models."""

from __future__ import annotations

__all__: list[str] = []
