"""Memory limit detection and memory policies."""

import os
import tempfile
from collections.abc import Callable
from errno import EACCES, EIO
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, strategies as st

from lifecycle import (
    ConfigInvalid,
    ContractViolation,
    MemoryLimit,
    MemoryPolicy,
    MemoryVariableInvalid,
    OperationalError,
)
from lifecycle._errors import MEMORY_VARIABLE
from lifecycle._machine._detection import detect_memory_limit
from lifecycle._machine._machine import LocalMachine
from tests.lifecycle._machine import FakeMachine, machine_with_cgroups, mount

MIB = 1 << 20
V2 = "/sys/fs/cgroup"
V1 = "/sys/fs/cgroup/memory"


def v2(path: str, limits: dict[str, str | OSError], *, root: str = "/", point: str = V2) -> FakeMachine:
    machine = machine_with_cgroups(f"0::{path}\n", mount("ext4", "/") + mount("cgroup2", point, root))
    machine.files.update(limits)
    return machine


def v1(path: str, limits: dict[str, str | OSError], *, root: str = "/", point: str = V1) -> FakeMachine:
    machine = machine_with_cgroups(f"9:memory:{path}\n1:name=systemd:/x\n", mount("cgroup", point, root, "rw,memory"))
    machine.files.update(limits)
    return machine


# -- cgroup v2


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize(
    ("own", "parent", "top", "expected"),
    [
        ("100", "200", "300", 100),
        ("300", "100", "200", 100),
        ("300", "200", "100", 100),
        ("max", "max", "100", 100),
        ("max", "100", None, 100),
        (None, None, "100", 100),
    ],
)
def test_smallest_nested_cgroup_v2_limit_applies(
    own: str | None, parent: str | None, top: str | None, expected: int
) -> None:
    files = {f"{V2}/a/b/memory.max": own, f"{V2}/a/memory.max": parent, f"{V2}/memory.max": top}
    machine = v2("/a/b", {path: f"{text}\n" for path, text in files.items() if text is not None})
    assert detect_memory_limit(machine=machine) == MemoryLimit(expected, "cgroup_v2")


@pytest.mark.row("runtime:R97")
def test_soft_limits_and_unrelated_cgroups_are_ignored() -> None:
    machine = v2(
        "/a/b",
        {
            f"{V2}/a/b/memory.high": "1\n",
            f"{V2}/a/b/memory.low": "1\n",
            f"{V2}/a/b/memory.swap.max": "1\n",
            f"{V2}/a/b/c/memory.max": "2\n",
            f"{V2}/a/other/memory.max": "3\n",
            f"{V2}/a/b/memory.max": "max\n",
        },
    )
    assert detect_memory_limit(machine=machine) == MemoryLimit(1 << 60, "physical")


@pytest.mark.row("runtime:R97")
def test_escaped_mount_paths_are_decoded() -> None:
    # Space, tab, newline and backslash, in both the mount point and the mounted cgroup.
    machine = v2(
        "/the group/in\\side",
        {"/mnt/a b\tc\nd\\e/in\\side/memory.max": "77\n"},
        root=r"/the\040group",
        point=r"/mnt/a\040b\011c\012d\134e",
    )
    assert detect_memory_limit(machine=machine) == MemoryLimit(77, "cgroup_v2")


def test_cgroup_name_may_contain_a_colon() -> None:
    machine = v2("/sys:tem/a:b", {f"{V2}/sys:tem/a:b/memory.max": "5"})
    assert detect_memory_limit(machine=machine).bytes == 5


# -- cgroup v1


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize("unlimited", ["9223372036854771712", "9223372036854710272", "9223372036854775807", "-1"])
def test_cgroup_v1_unlimited_sentinel_means_no_limit(unlimited: str) -> None:
    machine = v1("/a", {f"{V1}/a/memory.limit_in_bytes": f"{unlimited}\n"})
    assert detect_memory_limit(machine=machine) == MemoryLimit(1 << 60, "physical")
    machine.physical = None
    with pytest.raises(OperationalError, match="Cannot detect the memory limit"):
        detect_memory_limit(machine=machine)
    machine.files[f"{V1}/memory.limit_in_bytes"] = f"{MIB}\n"
    assert detect_memory_limit(machine=machine) == MemoryLimit(MIB, "cgroup_v1")


@pytest.mark.row("runtime:R97")
def test_smallest_nested_cgroup_v1_limit_applies() -> None:
    machine = v1("/a/b", {f"{V1}/a/b/memory.limit_in_bytes": "900", f"{V1}/a/memory.limit_in_bytes": "800"})
    assert detect_memory_limit(machine=machine) == MemoryLimit(800, "cgroup_v1")


@pytest.mark.row("runtime:R97")
def test_controller_is_found_in_a_combined_mount() -> None:
    machine = machine_with_cgroups("4:cpu,memory,cpuacct:/a\n", mount("cgroup", "/cg", options="rw,cpu,cpuacct,memory"))
    machine.files["/cg/a/memory.limit_in_bytes"] = "123\n"
    assert detect_memory_limit(machine=machine) == MemoryLimit(123, "cgroup_v1")


def test_similarly_named_controller_is_ignored() -> None:
    machine = machine_with_cgroups("4:memory2,hugetlb:/a\n", mount("cgroup", "/cg", options="rw,memory2,hugetlb"))
    machine.files["/cg/a/memory.limit_in_bytes"] = "123\n"
    assert detect_memory_limit(machine=machine).source == "physical"


@pytest.mark.row("runtime:R97")
def test_smaller_of_the_cgroup_v1_and_v2_limits_applies() -> None:
    mounts = mount("cgroup2", "/sys/fs/cgroup/unified") + mount("cgroup", V1, options="rw,memory")
    machine = machine_with_cgroups("9:memory:/one\n0::/two\n", mounts)
    machine.files[f"{V1}/one/memory.limit_in_bytes"] = "500"
    assert detect_memory_limit(machine=machine) == MemoryLimit(500, "cgroup_v1")
    machine.files["/sys/fs/cgroup/unified/two/memory.max"] = "400"
    assert detect_memory_limit(machine=machine) == MemoryLimit(400, "cgroup_v2")


# -- mounts and namespaces


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize("make", [v2, v1])
def test_limit_is_found_when_a_container_mounts_only_its_own_cgroup(make: Callable[..., FakeMachine]) -> None:
    # The membership file uses host paths, and the container's cgroup is the mount root.
    name = "memory.max" if make is v2 else "memory.limit_in_bytes"
    point = V2 if make is v2 else V1
    machine = make("/docker/abc/inner", {f"{point}/{name}": "600", f"{point}/inner/{name}": "700"}, root="/docker/abc")
    assert detect_memory_limit(machine=machine).bytes == 600


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize(
    ("root", "path", "file"),
    [
        ("/", "/", "/memory.max"),  # the usual namespace
        ("/", "/a", "/a/memory.max"),
        ("/..", "/../other", "/other/memory.max"),  # both the process and the mount root are outside the namespace
        ("/..", "/", "/memory.max"),  # mounted above the namespace, so only the mount root's limit is visible
        ("/../..", "/../a", "/memory.max"),
        ("/docker/abc", "/kubepods/x", "/memory.max"),  # unrelated path: fall back to the container's cgroup
    ],
)
def test_limit_is_detected_in_cgroup_namespaces(root: str, path: str, file: str) -> None:
    machine = v2(path, {f"{V2}{file}": "55"}, root=root)
    assert detect_memory_limit(machine=machine) == MemoryLimit(55, "cgroup_v2")


def test_cgroup_lookup_never_escapes_the_mount() -> None:
    machine = v2("/../other", {f"{V2}/../other/memory.max": "1", f"{V2}/../memory.max": "2", f"{V2}/memory.max": "3"})
    assert detect_memory_limit(machine=machine).bytes == 3
    assert not any(".." in path for path in machine.asked)


def test_cgroup_paths_match_by_component_and_not_by_string_prefix() -> None:
    mounts = mount("cgroup2", "/one", "/a") + mount("cgroup2", "/two", "/ab")
    machine = machine_with_cgroups("0::/ab/c\n", mounts)
    machine.files |= {"/one/memory.max": "1", "/one/b/c/memory.max": "2", "/two/c/memory.max": "3"}
    assert detect_memory_limit(machine=machine).bytes == 3


def test_all_mounts_of_a_hierarchy_are_read_except_shadowed_ones() -> None:
    mounts = mount("cgroup2", "/one") + mount("cgroup2", "/two", "/a") + mount("cgroup2", "/hidden")
    machine = machine_with_cgroups("0::/a/b\n", mounts + mount("tmpfs", "/hidden"))
    machine.files |= {"/hidden/memory.max": "1", "/one/memory.max": "30", "/two/b/memory.max": "20"}
    assert detect_memory_limit(machine=machine).bytes == 20


def test_malformed_proc_lines_are_ignored() -> None:
    machine = v2("/a", {f"{V2}/a/memory.max": "9"})
    for path in ("/proc/self/cgroup", "/proc/self/mountinfo"):
        text = machine.files[path]
        assert isinstance(text, str)
        machine.files[path] = f"\ngarbage\n1 2 - x\n:\n{text}7:memory\n"
    assert detect_memory_limit(machine=machine).bytes == 9


# -- missing, unreadable and invalid input


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize("missing", ["/proc/self/cgroup", "/proc/self/mountinfo", f"{V2}/a/memory.max"])
def test_missing_cgroup_file_sets_no_limit(missing: str) -> None:
    machine = v2("/a", {f"{V2}/a/memory.max": "9"})
    assert detect_memory_limit(machine=machine).bytes == 9
    del machine.files[missing]
    assert detect_memory_limit(machine=machine) == MemoryLimit(1 << 60, "physical")


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize(
    ("make", "path"),
    [
        (v2, "/proc/self/cgroup"),
        (v2, "/proc/self/mountinfo"),
        (v2, f"{V2}/a/memory.max"),
        (v2, f"{V2}/memory.max"),
        (v1, f"{V1}/a/memory.limit_in_bytes"),
    ],
)
@pytest.mark.parametrize("code", [EACCES, EIO])
def test_unreadable_cgroup_file_is_an_error(make: Callable[..., FakeMachine], path: str, code: int) -> None:
    machine = make("/a", {})
    machine.files[path] = OSError(code, os.strerror(code), path)
    with pytest.raises(OperationalError, match="Cannot detect the memory limit") as caught:
        detect_memory_limit(machine=machine)
    assert f"limit: {path} " in str(caught.value)
    assert isinstance(caught.value.__cause__, OSError)

    assert path in str(caught.value)
    assert MEMORY_VARIABLE in str(caught.value)


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize("text", ["", "\n", "12 kB", "0x10", "-5", "0", "1_000", "1e9", "²", "unlimited", "9" * 5000])
def test_non_numeric_limit_is_an_error(text: str) -> None:
    with pytest.raises(OperationalError, match="Cannot detect the memory limit") as caught:
        detect_memory_limit(machine=v2("/a", {f"{V2}/a/memory.max": text}))
    assert f"limit: {V2}/a/memory.max " in str(caught.value)
    assert text.strip() == "" or f" {text}" not in str(caught.value)


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize(
    "text",
    ["+12", "-1", "0", "0x10", "12k", "1_000", "1.5", "1e9", "max", "²", "५", "9" * 20, "9" * 5000],
)
def test_invalid_memory_limit_variable_is_an_error(text: str) -> None:
    machine = v2("/a", {f"{V2}/a/memory.max": "9"})
    machine.variables[MEMORY_VARIABLE] = text
    with pytest.raises(MemoryVariableInvalid) as caught:
        detect_memory_limit(machine=machine)
    assert caught.value.variable == MEMORY_VARIABLE == "TENURE_PROCESS_MEMORY_LIMIT_BYTES"

    assert len(str(caught.value)) < 300  # the value is omitted
    assert machine.asked == []


@pytest.mark.row("runtime:R97")
@pytest.mark.parametrize("text", ["1", "007", "4096", "9223372036854775807"])
def test_environment_variable_overrides_detection(text: str) -> None:
    machine = v2("/a", {f"{V2}/a/memory.max": "9"})
    machine.variables[MEMORY_VARIABLE] = text
    assert detect_memory_limit(machine=machine) == MemoryLimit(int(text), "environment")
    assert machine.asked == []


@pytest.mark.row("runtime:R97")
def test_smaller_of_cgroup_limit_and_physical_memory_applies() -> None:
    machine = v2("/a", {f"{V2}/a/memory.max": "1000"})
    machine.physical = 999
    assert detect_memory_limit(machine=machine) == MemoryLimit(999, "physical")
    machine.physical = 1000
    assert detect_memory_limit(machine=machine) == MemoryLimit(1000, "cgroup_v2")
    machine.physical = None
    assert detect_memory_limit(machine=machine) == MemoryLimit(1000, "cgroup_v2")


def test_undetectable_memory_limit_is_an_error() -> None:
    with pytest.raises(OperationalError, match="Cannot detect the memory limit") as caught:
        detect_memory_limit(machine=FakeMachine(physical=None))
    assert "limit: the machine " in str(caught.value)
    assert "memory_limit" in str(caught.value)


# -- real host


@pytest.mark.row("runtime:R97")
def test_the_limit_of_this_process_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(MEMORY_VARIABLE, raising=False)
    limit = detect_memory_limit()
    physical = LocalMachine().physical_memory()
    assert limit.source in ("cgroup_v2", "cgroup_v1", "physical")
    assert 16 * MIB < limit.bytes <= (physical or limit.bytes)
    monkeypatch.setenv(MEMORY_VARIABLE, "4096")
    assert detect_memory_limit() == MemoryLimit(4096, "environment")


def test_detection_reads_the_real_host_files(tmp_path: Path) -> None:
    machine = LocalMachine()
    (tmp_path / "file").write_bytes(b"a\xff\n")
    assert machine.read_file(str(tmp_path / "file")) == "a\udcff\n"  # names may contain arbitrary bytes
    assert machine.read_file(str(tmp_path / "none")) is None
    assert machine.read_file(str(tmp_path / "file" / "below")) is None
    with pytest.raises(OSError):
        machine.read_file(tempfile.gettempdir())


# -- the policy


@pytest.mark.row("runtime:R98")
@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        (MemoryPolicy(), 1000),
        (MemoryPolicy.whole(), 1000),
        (MemoryPolicy.whole(headroom=1), 999),
        (MemoryPolicy.whole(headroom=999), 1),
        (MemoryPolicy.explicit(600), 600),
        (MemoryPolicy.explicit(1000), 1000),
        (MemoryPolicy.explicit(5000), 1000),  # the limit caps the requested size
        (MemoryPolicy.explicit(600, headroom=400), 600),
        (MemoryPolicy.explicit(600, headroom=500), 500),
        (MemoryPolicy.fraction(1, 2), 500),
        (MemoryPolicy.fraction(2, 3), 666),
        (MemoryPolicy.fraction(1, 1), 1000),
        (MemoryPolicy.fraction(3, 4, headroom=250), 750),
        (MemoryPolicy.fraction(3, 4, headroom=300), 700),
    ],
)
def test_managed_bytes_for_each_policy(policy: MemoryPolicy, expected: int) -> None:
    assert policy.mistakes() == ()
    assert policy.managed(MemoryLimit(1000)) == expected


@pytest.mark.row("runtime:R98")
@pytest.mark.parametrize(
    "policy",
    [
        MemoryPolicy.whole(headroom=1000),
        MemoryPolicy.whole(headroom=1 << 70),
        MemoryPolicy.explicit(5, headroom=1000),
        MemoryPolicy.explicit(5, headroom=1001),
        MemoryPolicy.fraction(1, 2, headroom=1000),
        MemoryPolicy.fraction(1, 1001),
    ],
)
def test_policy_that_leaves_no_usable_memory_is_an_error(policy: MemoryPolicy) -> None:
    with pytest.raises(OperationalError, match="leaves nothing for budgets") as caught:
        policy.managed(MemoryLimit(1000, "cgroup_v2"))
    assert caught.match(rf"of 1000 bytes \(cgroup_v2\) .* headroom of {policy.headroom} bytes")

    assert "1000 bytes (cgroup_v2)" in str(caught.value)


@pytest.mark.row("runtime:R98")
@pytest.mark.parametrize(
    ("arguments", "fields"),
    [
        ({"bytes": 0}, ["bytes"]),
        ({"bytes": -1}, ["bytes"]),
        ({"bytes": 1.5}, ["bytes"]),
        ({"bytes": True}, ["bytes"]),
        ({"headroom": -1}, ["headroom"]),
        ({"headroom": None}, ["headroom"]),
        ({"numerator": 0}, ["fraction"]),
        ({"numerator": -1, "denominator": -1}, ["fraction"]),
        ({"numerator": 2, "denominator": 1}, ["fraction"]),
        ({"denominator": 0}, ["fraction"]),
        ({"numerator": 0.5}, ["fraction"]),
        ({"numerator": True}, ["fraction"]),
        ({"bytes": "secret", "denominator": "x", "headroom": -5}, ["bytes", "fraction", "headroom"]),
    ],
)
def test_all_invalid_memory_policy_fields_are_reported_together(arguments: dict[str, Any], fields: list[str]) -> None:
    policy = MemoryPolicy(**arguments)
    mistakes = policy.mistakes()
    assert len(mistakes) == len(fields)
    assert all(field in mistake for field, mistake in zip(fields, mistakes, strict=True))
    with pytest.raises(ConfigInvalid, match="Invalid memory settings") as caught:
        policy.managed(MemoryLimit(1000))
    assert caught.value.mistakes == mistakes
    assert isinstance(caught.value, ContractViolation)
    assert "secret" not in str(caught.value)


@pytest.mark.row("runtime:R98")
@given(
    limit=st.integers(1, 1 << 70),
    share=st.tuples(st.integers(1, 1 << 70), st.integers(1, 1 << 70)).map(sorted),
    headroom=st.integers(0, 1 << 70),
)
def test_memory_fraction_is_exact_and_respects_headroom(limit: int, share: list[int], headroom: int) -> None:
    policy = MemoryPolicy.fraction(share[0], share[1], headroom=headroom)
    try:
        managed = policy.managed(MemoryLimit(limit))
    except OperationalError as error:
        if "leaves nothing for budgets" not in str(error):
            raise
        assert limit <= headroom or limit * share[0] < share[1]
        return
    assert 1 <= managed <= limit - headroom
    assert managed * share[1] <= limit * share[0]
    assert managed == limit - headroom or (managed + 1) * share[1] > limit * share[0]
