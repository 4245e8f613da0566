"""A fake `LocalMachine` backed by strings."""

import attrs


@attrs.define
class FakeMachine:
    """A fake `LocalMachine`. Only paths in `files` exist; an exception stored there is raised on read."""

    files: dict[str, str | OSError] = attrs.Factory(dict)
    variables: dict[str, str] = attrs.Factory(dict)
    physical: int | None = 1 << 60
    cpus: int | None = 64
    asked: list[str] = attrs.Factory(list)

    def variable(self, name: str) -> str | None:
        return self.variables.get(name)

    def read_file(self, path: str) -> str | None:
        self.asked.append(path)
        text = self.files.get(path)
        if isinstance(text, OSError):
            raise text
        return text

    def physical_memory(self) -> int | None:
        return self.physical

    def usable_cpus(self) -> int | None:
        return self.cpus


def mount(kind: str, point: str, root: str = "/", options: str = "rw") -> str:
    """Format one line of mountinfo."""
    return f"36 35 98:0 {root} {point} rw,noatime shared:1 master:2 - {kind} {kind} {options}\n"


def machine_with_cgroups(membership: str, mounts: str, **limits: str) -> FakeMachine:
    """Return a fake machine with cgroups. `limits` maps file paths to their content."""
    return FakeMachine({"/proc/self/cgroup": membership, "/proc/self/mountinfo": mounts, **limits})
