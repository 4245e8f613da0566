"""Tests of actor metrics, logging, tracing and tree dumps."""
