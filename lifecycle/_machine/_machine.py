"""A replaceable interface to the environment, kernel files and hardware information."""

import errno
import os

# ENODEV means that the cgroup was removed between open() and read().
_MISSING = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ENODEV})


class LocalMachine:
    """The system information used to detect limits. Calls are synchronous and do no disk I/O."""

    def variable(self, name: str) -> str | None:
        """Return the environment variable `name`, or None if it is unset."""
        return os.environ.get(name)

    def read_file(self, path: str) -> str | None:
        """Return a file's text, or None if it does not exist. Raises `OSError` if it is unreadable."""
        try:
            with open(path, "rb") as file:
                data = file.read()
        except OSError as exc:
            if exc.errno in _MISSING:
                return None
            raise
        return os.fsdecode(data)  # names of cgroups and mount points may be any bytes

    def physical_memory(self) -> int | None:
        """Return the physical memory in bytes, or None if unknown."""
        try:
            size = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
        except AttributeError, OSError, ValueError:
            return None
        return size if size > 0 else None

    def usable_cpus(self) -> int | None:
        """Return the number of CPUs that this process may run on, by its affinity if any, or None if unknown."""
        try:
            return len(os.sched_getaffinity(0))
        except AttributeError, OSError:
            return os.cpu_count()
