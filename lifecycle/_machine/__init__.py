"""Detection of the CPU and memory limits of the process.

The runtime sizes its thread pools and root budget from these limits. Detection covers cgroups v1 and v2, including
ancestor groups, and reads the system only through `LocalMachine`, which tests replace.
"""
