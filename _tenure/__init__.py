"""Entry points that must load even if an application's module shadows one of Tenure's four packages.

Nothing here is public, and nothing here imports those packages at load time.
"""
