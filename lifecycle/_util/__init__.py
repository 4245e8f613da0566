"""Private helpers that every Tenure package may import.

They do no I/O and import only the standard library. They return values instead of raising package-specific errors, so
each caller keeps its own exception class and message.
"""
