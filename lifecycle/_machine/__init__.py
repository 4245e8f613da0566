"""Detection of the CPU and memory limits of the process."""
