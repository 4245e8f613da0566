"""The sans-I/O job store and command execution."""
