"""The member record format and the roster."""

from typing import Any

import pytest
from hypothesis import given, strategies as st
from msgspec.structs import replace

from leases import (
    ArgumentRefused,
    Change,
    Changed,
    Joined,
    KeyValue,
    Left,
    Member,
    MemberEvent,
    MemberInfo,
    NewerFormat,
    RecordDamaged,
    Removed,
    Updated,
    ValueTooLarge,
)
from leases._membership._member import (
    MEMBER_FORMAT,
    MEMBER_LIMIT,
    cluster_prefix,
    member_key,
    pack_member,
    unpack_member,
)
from leases._membership._members import Roster
from tools.conformance import ROOT

FORMATS = ROOT / "tests" / "formats" / "member-1"
TEXT = st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=20)
INFOS = st.builds(
    MemberInfo,
    name=TEXT.filter(lambda text: "/" not in text),
    address=TEXT,
    capabilities=st.frozensets(TEXT, max_size=4),
    metadata=st.dictionaries(TEXT, st.one_of(TEXT, st.just("")), max_size=4),
)


def record(info: MemberInfo, lease: int = 7, *, value: bytes | None = None) -> KeyValue:
    key = member_key("main", info.name, lease)
    return KeyValue(key, pack_member(key, info) if value is None else value, 5, 9, 2, lease)


def unpacked(item: KeyValue) -> Member:
    return unpack_member("memory:1", "main", item)


# -- the format


@given(INFOS)
def test_record_round_trip(info: MemberInfo) -> None:
    item = record(info)
    assert unpacked(item) == Member("main", info, incarnation=5, lease=7, key=item.key, revision=9)


def test_records_of_the_first_format_are_read() -> None:
    """The fixture comes from the version that introduced the format. Never regenerate it."""
    full = (FORMATS / "full").read_bytes()
    assert unpacked(KeyValue("members/main/worker-7/000000000000002a", full, 3, 3, 1, 42)).info == MemberInfo(
        "worker-7", "wss://10.0.0.7:7000/tenure", frozenset({"gpu", "tubes"}), {"zone": "b", "größe": "2"}
    )
    least = (FORMATS / "least").read_bytes()
    assert unpacked(KeyValue("members/main/a/0000000000000001", least, 3, 3, 1, 1)).info == MemberInfo("a", "b")
    assert MEMBER_FORMAT == 1


def test_newer_format_error_reports_both_versions() -> None:
    item = record(MemberInfo("a", "b"), value=b'{"format":3,"name":["it","is","a","list"]}')
    with pytest.raises(NewerFormat) as caught:
        unpacked(item)
    assert (caught.value.key, caught.value.found, caught.value.known) == (item.key, 3, 1)
    assert "format 3" in str(caught.value)
    assert "format 1" in str(caught.value)


def test_unknown_field_is_ignored() -> None:
    more = b'{"format":1,"name":"a","address":"b","capabilities":[],"metadata":{},"colour":[1]}'
    assert unpacked(record(MemberInfo("a", "b"), value=more)).info == MemberInfo("a", "b")


GOOD = '{"format":1,"name":"a","address":"b","capabilities":["c"],"metadata":{"secret":"d"}}'


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ("", "JSON"),
        ("secret", "JSON"),
        ("[]", "JSON"),
        ("{}", "JSON"),
        (GOOD[:-1], "JSON"),
        (GOOD + "x", "JSON"),
        (GOOD.replace('"format":1', '"format":0'), "JSON"),
        (GOOD.replace('"format":1', '"format":"1"'), "JSON"),
        (GOOD.replace('"format":1', '"format":true'), "JSON"),
        (GOOD.replace('"a"', "1"), "JSON"),
        (GOOD.replace('["c"]', '"c"'), "JSON"),
        (GOOD.replace('["c"]', "[1]"), "JSON"),
        (GOOD.replace('"d"', "null"), "JSON"),
        (GOOD.replace('"address":"b",', ""), "JSON"),
        (GOOD.replace('"a"', '"other"'), "does not match the key"),
        (GOOD.replace('"b"', '""'), "invalid address"),
        (GOOD.replace('"c"', '""'), "invalid capabilities"),
        (GOOD.replace('"secret"', '""'), "invalid metadata"),
    ],
)
def test_corruption_error_names_the_key_and_hides_the_value(value: str, problem: str) -> None:
    item = record(MemberInfo("a", "b"), value=value.encode())
    with pytest.raises(RecordDamaged) as caught:
        unpacked(item)
    assert caught.value.key == item.key
    assert problem in str(caught.value)
    assert repr(item.key) in str(caught.value)
    assert "secret" not in str(caught.value)


def test_invalid_utf8_is_corruption() -> None:
    with pytest.raises(RecordDamaged):
        unpacked(record(MemberInfo("a", "b"), value=GOOD.encode().replace(b'"b"', b'"\xff"')))


def test_mismatched_lease_or_key_is_rejected() -> None:
    item = record(MemberInfo("a", "b"))
    for wrong in (replace(item, lease=0), replace(item, key="members/main/a"), replace(item, key="x")):
        with pytest.raises(RecordDamaged):
            unpacked(wrong)


@given(st.binary(max_size=200))
def test_arbitrary_bytes_parse_or_raise_a_typed_error(value: bytes) -> None:
    try:
        unpacked(record(MemberInfo("a", "b"), value=value))
    except RecordDamaged, NewerFormat:
        pass


# -- metadata validation


@pytest.mark.parametrize(
    ("fields", "argument"),
    [
        ({"name": ""}, "member name"),
        ({"name": "a/b"}, "member name"),
        ({"name": 5}, "member name"),
        ({"name": "\ud800"}, "member name"),
        ({"address": ""}, "address"),
        ({"address": None}, "address"),
        ({"capabilities": "gpu"}, "capabilities"),
        ({"capabilities": [1]}, "capabilities"),
        ({"capabilities": [""]}, "capabilities"),
        ({"metadata": {"a": 1}}, "metadata"),
        ({"metadata": {1: "a"}}, "metadata"),
        ({"metadata": {"": "a"}}, "metadata"),
    ],
)
def test_invalid_member_info_names_the_field(fields: dict[str, Any], argument: str) -> None:
    with pytest.raises(ArgumentRefused) as caught:
        MemberInfo(**{"name": "a", "address": "b", **fields})
    assert caught.value.argument == argument


def test_record_size_is_limited() -> None:
    with pytest.raises(ValueTooLarge) as caught:
        record(MemberInfo("a", "b", metadata={"text": "x" * MEMBER_LIMIT}))
    assert caught.value.limit == MEMBER_LIMIT
    record(MemberInfo("a", "b", metadata={"text": "x" * (MEMBER_LIMIT - 100)}))


def test_member_info_is_copied() -> None:
    told = {"zone": "a"}
    info = MemberInfo("a", "b", ["c", "c"], told)
    told["zone"] = "b"
    assert info.metadata == {"zone": "a"}
    assert info.capabilities == frozenset({"c"})
    with pytest.raises(TypeError):
        info.metadata["zone"] = "b"  # type: ignore[index]
    assert {info: 1}[MemberInfo("a", "b", frozenset({"c"}), {"zone": "a"})] == 1


def test_keys_have_the_cluster_the_name_and_the_lease() -> None:
    assert member_key("main", "a", 0xBEEF) == "members/main/a/000000000000beef"
    assert cluster_prefix("main") == "members/main/"
    for bad in ("", "a/b"):
        with pytest.raises(ArgumentRefused):
            cluster_prefix(bad)
        with pytest.raises(ArgumentRefused):
            member_key("main", bad, 1)


def test_member_exposes_its_info() -> None:
    member = unpacked(record(MemberInfo("a", "b", frozenset({"c"}), {"d": "e"})))
    assert (member.name, member.address) == ("a", "b")
    assert member.capabilities == frozenset({"c"})
    assert member.metadata == {"d": "e"}


# -- the roster


def written(name: str, lease: int, created: int, revision: int, address: str = "x") -> KeyValue:
    key = member_key("main", name, lease)
    return KeyValue(key, pack_member(key, MemberInfo(name, address)), created, revision, 1 + revision - created, lease)


def shown(events: list[MemberEvent]) -> list[tuple[str, str, int]]:
    return [(type(event).__name__, event.member.name, event.member.incarnation) for event in events]


def test_joins_updates_and_leaves() -> None:
    roster = Roster("memory:1", "main")
    first, then = written("a", 1, 5, 5), written("a", 1, 5, 6, "y")
    assert shown(roster.apply([Changed(first)])) == [("Joined", "a", 5)]
    (event,) = roster.apply([Changed(then)])
    assert isinstance(event, Updated)
    assert (event.before.address, event.member.address, event.member.incarnation) == ("x", "y", 5)
    assert roster.current["a"].address == "y"
    assert roster.apply([Changed(replace(then, mod_revision=7))]) == []  # same metadata
    assert roster.current["a"].revision == 7
    assert shown(roster.apply([Removed(first.key, 8)])) == [("Left", "a", 5)]
    assert roster.current == {}


def test_a_restarted_member_takes_the_place_of_its_dead_predecessor() -> None:
    roster = Roster("memory:1", "main")
    dead, alive = written("a", 1, 5, 5), written("a", 2, 9, 9)
    roster.apply([Changed(dead)])
    assert shown(roster.apply([Changed(alive)])) == [("Left", "a", 5), ("Joined", "a", 9)]
    assert roster.current["a"].incarnation == 9
    assert roster.apply([Removed(dead.key, 12)]) == []  # expiry of a record that was already superseded
    assert shown(roster.apply([Removed(alive.key, 13)])) == [("Left", "a", 9)]


def test_a_member_that_outlives_its_successor_is_shown_again() -> None:
    roster = Roster("memory:1", "main")
    roster.apply([Changed(written("a", 1, 5, 5)), Changed(written("a", 2, 9, 9))])
    assert shown(roster.apply([Removed(member_key("main", "a", 2), 10)])) == [("Left", "a", 9), ("Joined", "a", 5)]


def test_unreadable_record_is_skipped() -> None:
    roster = Roster("memory:1", "main")
    good, bad = written("a", 1, 5, 5), written("b", 2, 6, 6)
    newer = replace(written("c", 3, 7, 7), value=b'{"format":2}')
    stray = KeyValue("members/main/c", b"", 8, 8, 1)
    events = roster.apply([Changed(replace(bad, value=b"?")), Changed(newer), Changed(stray), Changed(good)])
    assert shown(events) == [("Joined", "a", 5)]
    kinds = {key: type(error) for key, error in roster.unreadable.items()}
    assert kinds == {bad.key: RecordDamaged, newer.key: NewerFormat, stray.key: RecordDamaged}
    assert shown(roster.apply([Changed(replace(bad, mod_revision=9))])) == [("Joined", "b", 6)]
    assert shown(roster.apply([Changed(replace(good, value=b"?", mod_revision=10))])) == [("Left", "a", 5)]
    roster.apply([Removed(newer.key, 11), Removed(good.key, 12), Removed(stray.key, 13)])
    assert roster.unreadable == {}
    assert set(roster.current) == {"b"}


def test_store_reset_replaces_all_members() -> None:
    roster = Roster("memory:1", "main")
    same = written("a", 1, 5, 5)
    roster.replace({same.key: same})
    assert roster.replace({same.key: same}) == []
    assert shown(roster.replace({same.key: same}, anew=True)) == [("Left", "a", 5), ("Joined", "a", 5)]


STEPS = st.lists(
    st.tuples(
        st.sampled_from(["a", "b"]),
        st.integers(1, 3),
        st.sampled_from(["write", "write", "damage", "remove"]),
        st.sampled_from(["apply", "apply", "later", "replace"]),
    ),
    max_size=30,
)


@given(STEPS)
def test_roster_is_independent_of_event_batching(steps: list[tuple[str, int, str, str]]) -> None:
    roster, items, waiting = Roster("memory:1", "main"), dict[str, KeyValue](), list[Change]()
    there: dict[str, Member] = {}
    for revision, (name, lease, what, how) in enumerate([*steps, ("a", 1, "remove", "apply")], 2):
        key = member_key("main", name, lease)
        was = items.get(key)
        if what == "remove":
            if items.pop(key, None) is not None:
                waiting.append(Removed(key, revision))
        else:
            item = written(name, lease, was.create_revision if was else revision, revision, f"x{revision}")
            items[key] = item if what == "write" else replace(item, value=b"?")
            waiting.append(Changed(items[key]))
        if how == "later":
            continue
        events = roster.replace(items) if how == "replace" else roster.apply(waiting)
        waiting.clear()
        for event in events:  # events alternate per name, and replaying them gives the current state
            match event:
                case Joined(member):
                    assert member.name not in there
                    there[member.name] = member
                case Left(member):
                    assert there.pop(member.name).incarnation == member.incarnation
                case Updated(member, before):
                    assert there[member.name] == before
                    assert before.incarnation == member.incarnation
                    there[member.name] = member
        fresh = Roster("memory:1", "main")
        fresh.replace(items)
        assert roster.current == fresh.current == there
        assert set(roster.unreadable) == set(fresh.unreadable)
