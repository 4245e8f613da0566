"""Tests of how long a stop waits, and of the work that it interrupts."""
