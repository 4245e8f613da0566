"""Everyday uses of Tenure against the plain code that a program would otherwise have."""
