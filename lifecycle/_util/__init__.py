"""Private helpers that every Tenure package may import.

They do not depend on the rest of Tenure. Validators and parsers return values instead of raising package-specific
errors, so each caller keeps its own exception class and message.
"""
