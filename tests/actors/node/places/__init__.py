"""The same programs with their actor in this process, in a child process and on another node."""
