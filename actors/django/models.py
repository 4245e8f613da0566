"""Django sends `post_migrate` only for an application that has this module. The job tables have no models."""

__all__: list[str] = []
