"""The job stores: one conformance suite and one model test for all, and what is particular to each."""
