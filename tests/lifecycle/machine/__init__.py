"""Tests of CPU and memory limit detection."""
