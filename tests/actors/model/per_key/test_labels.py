"""`per_key(label=)` shows a key in its actor's name, and cannot harm a path, the log or a sender."""

import asyncio

import pytest

from actors import Actor, ActorCrashed, Call, InvalidSetting, method


class Device(Actor[Call["Device"]]):
    def __init__(self, key: object) -> None:
        pass

    @method
    def where(self) -> str:
        return self.context.path

    @method
    def read(self) -> None:
        raise ConnectionError("no answer")


@pytest.mark.parametrize(
    ("key", "shown"),
    [
        ("sn-71234", "sn-71234"),
        (7, "7"),
        ("", ""),
        ("zoë@example.com", "zoë@example.com"),
        ("rack/7 #1: 5%", "rack%2F7%20%231:%205%25"),
        ("a\r\nb\x1b\u2028\u202e\ud800", "a%0D%0Ab%1B%E2%80%A8%E2%80%AE%ED%A0%80"),
        ("x" * 100, "x" * 100),
        ("x" * 5000, "x" * 97 + "..."),
        ("/" * 34, "%2F" * 32 + "..."),
    ],
    ids=range(9),
)
async def test_a_label_is_escaped_and_cut(system, key, shown):
    devices = await system.per_key(Device, name="devices", label=lambda key: key)
    path = await devices.ask(key, Device.where())
    assert path == f"/devices/Device:{shown}#1"
    assert system.find(path, Device) == devices.start_soon(key)


async def test_equal_labels_and_the_successive_actors_of_a_key_have_different_names(system):
    labeled = []
    devices = await system.per_key(Device, name="devices", label=lambda key: labeled.append(key) or key[0])
    paths = [await devices.ask(key, Device.where()) for key in ("a1", "a2", "a1")]
    await devices.drain("a1")
    paths.append(await devices.ask("a1", Device.where()))
    assert paths == [f"/devices/Device:a#{number}" for number in (1, 2, 1, 3)]
    assert labeled == ["a1", "a2", "a1"]  # once for each actor


async def test_a_long_class_name_leaves_room_for_the_label(system):
    devices = await system.per_key(type("D" * 150, (Device,), {}), name="devices", label=str)
    assert await devices.ask("x" * 100, Device.where()) == f"/devices/{'D' * 57}...:{'x' * 100}#1"


@pytest.mark.actor_system(unread_failures=ConnectionError)
@pytest.mark.parametrize("label", [str, None])
async def test_the_log_shows_a_key_only_through_its_label(system, caplog, label):
    devices = await system.per_key(Device, label=label)
    with pytest.raises(ActorCrashed):
        await devices.ask("sn-71234", Device.read())
    assert "crashed" in caplog.text
    assert ("sn-71234" in caplog.text) == (label is not None)


@pytest.mark.actor_system(unread_failures=(KeyError, asyncio.CancelledError))
@pytest.mark.parametrize("error", [KeyError, asyncio.CancelledError])
async def test_a_failed_label_leaves_the_number_and_warns_once_without_the_key(system, caplog, error):
    def owner(token):
        if token.startswith("s3cret"):
            raise error(token)
        return "ada"

    devices = await system.per_key(Device, name="devices", label=owner)
    paths = [await devices.ask(key, Device.where()) for key in ("s3cret 1", "known", "s3cret 2")]
    assert paths == ["/devices/Device-1", "/devices/Device:ada#2", "/devices/Device-3"]
    (warning,) = caplog.messages
    assert f"its label function raised {error.__name__} at {__file__}" in warning
    assert "s3cret" not in caplog.text


@pytest.mark.parametrize("label", ["serial", True, asyncio.sleep])
async def test_a_label_must_be_a_plain_function(system, label):
    with pytest.raises(InvalidSetting, match="label must be a function that is not async"):
        await system.per_key(Device, label=label)
