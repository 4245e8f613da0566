"""Validation and defaults of `ChannelSettings`."""

from typing import Any

import pytest

from actors.mq import ChannelDiffers, ChannelSettings, SettingRefused
from actors.mq._channel._settings import DEFAULT_CAPACITY, DEFAULT_DELIVERIES, DEFAULT_TTL
from leases import StoreLimits

FULL: dict[str, Any] = {
    "kind": "mpsc",
    "ttl": 60,
    "capacity": 10,
    "capacity_bytes": 1000,
    "scope": "sub-channel",
    "max_deliveries": 3,
}


@pytest.mark.row("channels:A109")
@pytest.mark.parametrize(
    ("setting", "value"),
    [
        *((setting, value) for setting in ("ttl", "capacity", "capacity_bytes", "max_deliveries")
          for value in (0, -1, True, False, 1.0, "5")),
        *(("kind", value) for value in ("MPSC", "", 1, True)),
        *(("scope", value) for value in ("sub", "", 0)),
        ("capacities", 5),
        ("kinds", None),
    ],
)  # fmt: skip
def test_invalid_value_error_names_the_setting(setting: str, value: object) -> None:
    asked = {**FULL, setting: value}
    before = dict(asked)
    with pytest.raises(SettingRefused) as caught:
        ChannelSettings.of(asked)
    assert (caught.value.setting, caught.value.value) == (setting, value)
    assert setting in str(caught.value)
    assert asked == before


@pytest.mark.row("channels:A109")
def test_ttl_below_the_store_minimum_is_refused() -> None:
    limits = StoreLimits(min_ttl=5)
    ChannelSettings(ttl=5).check_ttl(limits)
    ChannelSettings().check_ttl(limits)
    with pytest.raises(SettingRefused, match="at least 5"):
        ChannelSettings(ttl=4).check_ttl(limits)


def test_omitted_settings_use_defaults() -> None:
    meta = ChannelSettings().meta("orders", 1, 2, "memory", least_ttl=1)
    found = (meta.kind, meta.ttl, meta.capacity, meta.capacity_bytes, meta.scope, meta.max_deliveries)
    assert found == ("mpmc", DEFAULT_TTL, DEFAULT_CAPACITY, None, "channel", DEFAULT_DELIVERIES)
    assert ChannelSettings().meta(None, 1, 2, "memory", least_ttl=500).ttl == 500


def test_requested_settings_are_stored() -> None:
    settings = ChannelSettings.of(FULL)
    meta = settings.meta("orders", 1, 2, "memory", least_ttl=1)
    assert {setting: getattr(meta, setting) for setting in FULL} == FULL
    assert (meta.name, meta.shared_lease, meta.payload_lease, meta.payload_store) == ("orders", 1, 2, "memory")
    settings.check("7", meta)
    ChannelSettings().check("7", meta)


@pytest.mark.row("channels:A5")
@pytest.mark.parametrize(("setting", "other"), [("kind", "mpmc"), ("ttl", 61), ("capacity", 11), ("capacity_bytes", 1),
                                                ("scope", "channel"), ("max_deliveries", 4)])  # fmt: skip
def test_mismatch_error_names_the_setting(setting: str, other: object) -> None:
    meta = ChannelSettings.of(FULL).meta("orders", 1, 2, "memory", least_ttl=1)
    with pytest.raises(ChannelDiffers) as caught:
        ChannelSettings.of({setting: other}).check("7", meta)
    assert (caught.value.setting, caught.value.asked, caught.value.found) == (setting, other, FULL[setting])
