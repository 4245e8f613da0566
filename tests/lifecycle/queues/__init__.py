"""Tests of budgeted queues."""
