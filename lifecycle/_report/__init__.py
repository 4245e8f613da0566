"""The shutdown report and its text and JSON formats."""
