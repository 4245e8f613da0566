"""Tests of lease handles, renewal and loss detection."""
