"""A value comes back equal on each stored and remote route, or is refused."""

# The classes that the tests build need annotations that are objects.

import threading
from collections import Counter
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import cached_property
from inspect import signature
from pathlib import Path
from typing import Any, Generic, TypeVar
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import attrs
import pytest
from hypothesis import HealthCheck, given, settings, strategies as st
from pydantic import BaseModel, ConfigDict, Field, PrivateAttr, RootModel, create_model
from typing_extensions import TypedDict

from actors import Actor, Call, method
from actors.app import App
from actors.entities import Entity, open_entities
from actors.metadata_io import open_state_file
from actors.mq import PayloadDamaged, PayloadRefused, open_channels
from actors.testing import open_test_system
from tests._scale import scaled
from tests.actors.node._pair import open_pair

T = TypeVar("T")
BERLIN = ZoneInfo("Europe/Berlin")
REPEATED_HOUR = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=BERLIN)
FIXTURES = Path(__file__).parents[2] / "formats" / "state-file-1.1"


class Model(BaseModel):
    at: datetime | str
    by_time: dict[datetime, int]


class Entry(TypedDict):
    at: datetime


@attrs.frozen
class Slot:
    at: datetime


@dataclass
class Times:
    plain: list[datetime] = field(default_factory=list)
    keys: dict[datetime, Slot] = field(default_factory=dict)
    unions: list[datetime | Path | None] = field(default_factory=list)
    records: list[Slot | Model | datetime] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)
    counts: Counter[datetime] = field(default_factory=Counter)
    body: bytes = b""


def times_of(moments):
    return Times(
        list(moments),
        {one: Slot(one) for one in moments[:1]},
        [*moments, Path("a"), None],
        [record for one in moments for record in (Slot(one), Model(at=one, by_time={one: 1}), one)],
        [{"at": one} for one in moments],
        Counter(moments[:1]),
        b"body",
    )


class Echo(Actor[Call["Echo"]]):
    @method
    def echo(self, times: Times) -> Times:
        return times


class Diary(Entity[Call["Diary"], Times]):
    @method
    def swap(self, times: Times) -> Times:
        old, self.state = self.state, times
        return old


async def through_a_job(value, folder):
    app = App("times", "embedded:")

    @app.job(keep_result=60, retries=0)
    async def echo(times: Times) -> Times:
        return times

    async with app.open():
        return await echo.result(await echo.enqueue(value))


async def ask_entity(cls, message, folder):
    async with open_test_system() as system, open_entities(system, cls, store=f"sqlite:{folder}/e.db") as entities:
        return await entities.ref(cls, "a").ask(message)


async def through_an_entity(value, folder):
    await ask_entity(Diary, Diary.swap(value), folder)
    return await ask_entity(Diary, Diary.swap(Times()), folder)


async def through_a_state_file(value, folder):
    async with open_state_file(folder / "state", type(value)) as file:
        file.value = value
        await file.save()
    async with open_state_file(folder / "state", type(value)) as file:
        return file.value


@asynccontextmanager
async def received(value):
    async with open_channels("embedded:") as kv, kv.producer("c") as producer, kv.consumer("c") as consumer:
        await producer.put(value)
        message = await consumer.get()
        await message.ack()
        yield message


async def through_a_channel(value, folder=None):
    async with received(value) as message:
        return message.decode(type(value))


async def through_a_node(value, folder):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Echo), "echo")
        return await (await pair.find("echo", Echo)).ask(Echo.echo(value))


ZONES = st.sampled_from([None, UTC, BERLIN, ZoneInfo("Australia/Lord_Howe"), ZoneInfo("Etc/GMT+5")])
OFFSETS = st.integers(-1439, 1439).map(lambda minutes: timezone(timedelta(minutes=minutes)))
MOMENTS = st.datetimes(datetime(1800, 1, 1), datetime(2200, 1, 1), timezones=ZONES | OFFSETS)
CHANGES_OF_TIME = st.sampled_from(
    [REPEATED_HOUR, REPEATED_HOUR.replace(fold=0), REPEATED_HOUR.replace(month=3, day=29)]
)


@pytest.mark.parametrize(
    "route", [through_a_job, through_an_entity, through_a_state_file, through_a_channel, through_a_node]
)
@settings(max_examples=scaled(8, 40), deadline=None, suppress_health_check=list(HealthCheck))
@given(moments=st.lists(MOMENTS | CHANGES_OF_TIME, min_size=1, max_size=5))
async def test_a_datetime_keeps_its_offset_zone_and_fold(tmp_path, route, moments):
    assert repr(await route(times_of(moments), tmp_path)) == repr(times_of(moments))


async def test_two_keys_for_one_instant_stay_two():
    times = Times(keys={one: Slot(one) for one in (REPEATED_HOUR, REPEATED_HOUR.astimezone(UTC))})
    assert repr(await through_a_channel(times)) == repr(times)


class Regional(tzinfo):
    """Like the zones of pytz and dateutil."""

    def utcoffset(self, moment):
        return None if moment is None else timedelta(hours=1)


@pytest.mark.parametrize("make", [Slot, lambda at: Model(at=at, by_time={})])
async def test_a_regional_zone_without_a_standard_name_is_refused(make):
    with pytest.raises(PayloadRefused, match="ZoneInfo"):
        await through_a_channel(make(datetime(2030, 1, 1, tzinfo=Regional())))


# -- attributes that are not fields


@dataclass
class Wallet:
    amounts: list[int] = field(default_factory=list)

    def __post_init__(self):
        self._redeemed, self._total = set(), sum(self.amounts)
        self._lock, self._session = threading.Lock(), uuid4()

    @cached_property
    def largest(self):
        return max(self.amounts)


class WalletModel(BaseModel):
    amounts: list[int] = []
    _redeemed: set[str] = PrivateAttr(default_factory=set)
    _lock: Any = PrivateAttr(default_factory=threading.Lock)
    _session: UUID = PrivateAttr(default_factory=uuid4)

    @cached_property
    def largest(self):
        return max(self.amounts)


@pytest.mark.parametrize("cls", [Wallet, WalletModel])
@pytest.mark.parametrize("route", [through_a_state_file, through_a_channel])
async def test_a_private_attribute_comes_back_equal_or_is_refused(tmp_path, route, cls):
    wallet = cls(amounts=[1, 2])
    assert wallet.largest == 2
    with wallet._lock:
        assert (await route(wallet, tmp_path)).amounts == [1, 2]
    wallet._redeemed.add("WELCOME")
    with pytest.raises((ValueError, PayloadRefused), match="_redeemed"):
        await route(wallet, tmp_path)


async def test_a_generated_field_that_the_initializer_does_not_take_is_refused():
    payment = make_dataclass("Payment", [("id", UUID, field(init=False, default_factory=uuid4))])
    with pytest.raises(PayloadRefused, match="'id'"):
        await through_a_channel(payment())


@dataclass
class Words:
    counts: dict[str, int] = field(default_factory=dict)


class WordsModel(BaseModel):
    counts: dict[str, int] = {}


@dataclass
class RestoredWords(Words):
    def __post_init__(self):
        self.counts = Counter(self.counts)


async def test_a_state_refuses_a_counter_that_would_be_loaded_as_a_dict(tmp_path):
    for words in Words(), WordsModel():
        words.counts = Counter("aa")
        assert (await through_a_channel(words)).counts == {"a": 2}
        with pytest.raises(ValueError, match=r"Counter\[str\]"):
            await through_a_state_file(words, tmp_path)
    assert type((await through_a_state_file(RestoredWords(Counter("aa")), tmp_path)).counts) is Counter


# -- renamed fields


@dataclass
class Batch(Generic[T]):
    items: list[T]


def refund(name, **namespace):
    return make_dataclass("Refund", [(name, int, 0)], frozen=True, namespace=namespace)


def model_with(kind):
    return type("Outer", (BaseModel,), {"__annotations__": {"inner": kind}})


PLACES = {
    "outermost": lambda cls: (cls, cls(7)),
    "generic": lambda cls: (Batch[cls], Batch([cls(7)])),
    "union": lambda cls: (outer := make_dataclass("Outer", [("inner", cls | Slot)]), outer(cls(7))),
    "set": lambda cls: (outer := make_dataclass("Outer", [("inner", set[cls])]), outer({cls(7)})),
    "dict": lambda cls: (outer := make_dataclass("Outer", [("inner", dict[UUID, cls])]), outer({UUID(int=1): cls(7)})),
    "model": lambda cls: (outer := model_with(list[cls]), outer(inner=[cls(7)])),
    "root model": lambda cls: (outer := model_with(RootModel[list[cls]]), outer(inner=[cls(7)])),
}


@pytest.mark.parametrize("place", PLACES)
async def test_a_renamed_field_is_refused_at_any_depth(place):
    async with received(PLACES[place](refund("amount"))[1]) as message:
        with pytest.raises(PayloadDamaged, match=r"'amount' and lacks 'cents', as after a rename.*removed_fields"):
            message.decode(PLACES[place](refund("cents"))[0])
        assert "cents=0" in repr(message.decode(PLACES[place](refund("cents", removed_fields=("amount",)))[0]))


def event(**fields):
    return create_model("Event", __config__=ConfigDict(extra="allow"), **fields)


@pytest.mark.parametrize("wrap", [lambda cls: cls, lambda cls: model_with(RootModel[list[cls]])])
async def test_the_extras_of_a_model_are_not_taken_for_renamed_fields(wrap):
    def sent(cls, **values):
        return cls(**values) if wrap(cls) is cls else wrap(cls)(inner=[values])

    async with received(sent(event(dry_run=(bool, False)), dry_run=True, campaign="a")) as message:
        added = event(dry_run=(bool, False), note=(str, ""))
        assert "dry_run=True, note='', campaign='a'" in repr(message.decode(wrap(added)))
        with pytest.raises(PayloadDamaged, match="'dry_run' and lacks 'simulate'"):
            message.decode(wrap(event(simulate=(bool, False))))


async def test_a_field_that_the_sender_has_excluded_is_not_taken_for_a_renamed_one():
    if "exclude_if" not in signature(Field).parameters:
        pytest.skip("needs Pydantic 2.12")
    value = event(note=(str, Field("", exclude_if=lambda note: not note)))(campaign="a")
    assert await through_a_channel(value) == value


# -- upgrades


class Booking(BaseModel):
    at: datetime = REPEATED_HOUR


class Stay(BaseModel):
    start: datetime | None = None
    end: datetime | None = None


def move_and_add_a_day(old):
    return {"start": old["at"], "end": old["at"] + timedelta(days=1)}


async def test_an_entitys_upgrade_keeps_zones_and_runs_once(tmp_path):
    calls = []

    class Old(Entity[Call["Old"], Booking]):
        stored_name = "Room"

        @method
        def book(self) -> None:
            self.state.at = REPEATED_HOUR.replace(minute=31)

    class New(Entity[Call["New"], Stay]):
        stored_name, version = "Room", 2
        upgrades = {1: lambda old: calls.append(old) or move_and_add_a_day(old)}  # noqa: RUF012

        @method
        def read(self) -> Stay:
            return self.state

    await ask_entity(Old, Old.book(), tmp_path)
    expected = Stay(**move_and_add_a_day({"at": REPEATED_HOUR.replace(minute=31)}))
    assert [repr(await ask_entity(New, New.read(), tmp_path)) for _ in range(2)] == [repr(expected)] * 2
    assert len(calls) == 1


def balance(version, upgrades):
    return make_dataclass("Balance", [("amount", int, 0)], namespace={"version": version, "upgrades": upgrades})


TO_CENTS = {1: lambda old: {"amount": old["amount"] * 100}}


async def load_and_save(path, cls):
    async with open_state_file(path, cls) as file:
        await file.save()
        return file.value


async def test_a_state_file_is_upgraded_once_and_old_code_refuses_it(tmp_path):
    await through_a_state_file(balance(1, {})(7), tmp_path)
    assert [(await load_and_save(tmp_path / "state", balance(2, TO_CENTS))).amount for _ in range(2)] == [700, 700]
    with pytest.raises(ValueError, match="it has version 2, but this process has version 1"):
        await load_and_save(tmp_path / "state", balance(1, {}))
    with pytest.raises(ValueError, match=r"Add the class variable `upgrades = \{\}`"):
        await load_and_save(tmp_path / "state", balance(2, None))


@pytest.mark.parametrize(("real_version", "cents"), [(1, 70_000), (2, 700)])
async def test_format_without_a_version_is_refused_until_it_has_one(tmp_path, real_version, cents):
    (path := tmp_path / "state").write_bytes(stored := (FIXTURES / "unversioned").read_bytes())
    with pytest.raises(ValueError, match=r"no version.*upgrades = \{\}"):
        await load_and_save(path, balance(2, TO_CENTS))
    assert path.read_bytes() == stored
    await load_and_save(path, balance(real_version, {}))
    assert (await load_and_save(path, balance(2, TO_CENTS))).amount == cents


FIXTURE_MOMENTS = [
    REPEATED_HOUR,
    datetime(2027, 5, 14, 21, tzinfo=timezone(timedelta(hours=-7))),
    datetime(2026, 10, 25, 2, 30, fold=1),
    datetime(2027, 1, 1, tzinfo=UTC),
]


async def test_format_with_zones_and_a_version(tmp_path):
    for name in "zones", "version-2":
        (tmp_path / name).write_bytes((FIXTURES / name).read_bytes())
    assert repr(await load_and_save(tmp_path / "zones", Times)) == repr(times_of(FIXTURE_MOMENTS))
    assert (await load_and_save(tmp_path / "version-2", balance(2, TO_CENTS))).amount == 700


async def test_a_refused_save_puts_the_last_accepted_value_back(tmp_path):
    async with open_state_file(tmp_path / "sizes", dict[str, int]) as sizes:
        for name, accepted in ("a", {}), ("b", {"a": 1}):
            sizes.value["bad"] = None
            with pytest.raises(ValueError, match="bad"):
                await sizes.save()
            assert sizes.value == accepted
            sizes.value[name] = 1
            await sizes.save()
    assert await load_and_save(tmp_path / "sizes", dict[str, int]) == {"a": 1, "b": 1}


@dataclass
class Totals:
    by_shop: dict[str, int] = field(default_factory=dict)
    shops: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)


@attrs.frozen
class FrozenTotals:
    by_shop: dict[str, int] = attrs.Factory(dict)
    shops: list[str] = attrs.Factory(list)
    counts: Counter[str] = attrs.Factory(Counter)


class TotalsModel(BaseModel):
    by_shop: dict[str, int] = {}
    shops: list[str] = []
    counts: Counter[str] = Counter()


@pytest.mark.parametrize("cls", [Totals, FrozenTotals, TotalsModel])
async def test_variables_still_refer_to_the_state_after_a_refused_save(tmp_path, cls):
    outer = make_dataclass("Outer", [("totals", cls, field(default_factory=cls)), ("last", str, "")])
    async with open_state_file(tmp_path / "state", outer) as file:
        state, totals = file.value, file.value.totals
        by_shop, shops, counts = totals.by_shop, totals.shops, totals.counts
        for shop, total in ("a", 1), ("b", None), ("c", 3), ("d", None), ("e", 5):
            state.last, by_shop[shop] = shop, total
            shops.append(shop)
            counts.update(["all"])
            with nullcontext() if total else pytest.raises(ValueError, match="by_shop"):
                await file.save()
    expected = cls(by_shop={"a": 1, "c": 3, "e": 5}, shops=["a", "c", "e"], counts=Counter(all=3))
    assert await load_and_save(tmp_path / "state", outer) == state == outer(expected, "e")


async def test_a_refused_save_does_not_change_the_objects_that_the_program_has_assigned(tmp_path):
    async with open_state_file(tmp_path / "state", Totals) as file:
        state = file.value
        state.shops = shops = ["a", None]
        with pytest.raises(ValueError, match="shops"):
            await file.save()
        file.value = totals = Totals(shops=shops)
        with pytest.raises(ValueError, match="shops"):
            await file.save()
        assert (file.value, totals.shops) == (Totals(), ["a", None])
        assert file.value is state
