"""Runnable examples. Start one with `python examples/NAME.py` or `python -m examples.NAME`."""
