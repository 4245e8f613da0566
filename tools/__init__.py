"""Generators for parts of the documentation; `make docs` runs them."""
