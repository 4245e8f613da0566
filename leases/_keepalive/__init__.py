"""Lease handles, renewal and loss detection."""
