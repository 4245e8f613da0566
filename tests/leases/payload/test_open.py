"""Payload stores by URL."""

import pytest

from leases import (
    MemoryPayloads,
    MemoryStore,
    RedisPayloads,
    StoreClosed,
    StoreLimits,
    StoreUrlInvalid,
    open_payloads,
)
from leases.payload import RedisUrl

from .._etcd import EtcdServer, store_url
from ._redis import RedisServer


async def test_embedded_is_a_fresh_store_that_is_closed() -> None:
    async with open_payloads("embedded:") as one, open_payloads("embedded:", limits=StoreLimits(min_ttl=3)) as other:
        assert isinstance(one, MemoryPayloads)
        assert one.uid != other.uid
        assert other.limits.min_ttl == 3
    with pytest.raises(StoreClosed):
        await one.grant(5)


async def test_supplied_store_stays_open() -> None:
    payloads, store = MemoryPayloads(), MemoryStore()
    async with open_payloads(payloads) as opened:
        assert opened is payloads
    async with open_payloads(store) as opened:
        assert opened is store.payloads
        assert opened is store.client("other").payloads
    await payloads.grant(5)
    await store.grant(5)
    for given in (payloads, store):
        with pytest.raises(StoreUrlInvalid):
            async with open_payloads(given, limits=StoreLimits()):
                pass


async def test_payload_server_is_selected_by_url(redis_server: RedisServer, etcd_default: EtcdServer) -> None:
    for url in (redis_server.url, store_url(etcd_default.endpoint, "payloads-by-url")):
        async with open_payloads(url) as payloads:
            lease_id = (await payloads.grant(5)).id
            await payloads.put(lease_id, {"a": (b"1",)})
            assert await payloads.get(lease_id, ["a"]) == {"a": (b"1",)}
            assert url.startswith(payloads.uid[:20])
        with pytest.raises(StoreClosed):
            await payloads.grant(5)


@pytest.mark.parametrize("url", ["", "embedded", "redis:", "http://host", "mysql://me:secret@host"])
async def test_unknown_scheme_is_rejected(url: str) -> None:
    with pytest.raises(StoreUrlInvalid) as caught:
        async with open_payloads(url):
            pass
    assert "secret" not in f"{caught.value!r} {caught.value}"


# -- Redis URLs


def test_a_sentinel_url_identifies_the_service() -> None:
    url = RedisUrl.parse("rediss+sentinel://me@b:1,a/main/2?password-env=P")
    assert url.uid == RedisUrl.parse("redis+sentinel://a,b:1/main?db=2").uid == "redis+sentinel://a:26379,b:1/main/2"
    assert str(url) == "rediss+sentinel://me@a:26379,b:1/main/2"


def test_url_is_parsed() -> None:
    plain = RedisUrl.parse("redis://Host")
    assert (str(plain.endpoint), plain.db, plain.tls, plain.credentials, plain.timeout) == (
        "host:6379",
        0,
        None,
        None,
        5,
    )
    assert plain.uid == "redis://host:6379/0"
    full = RedisUrl.parse("rediss://m%40e@[::1]:7000/3?ca=/ca.pem&password_file=/secret/place&timeout=0.5")
    assert full.uid == "redis://[::1]:7000/3"
    assert full.tls is not None
    assert full.tls.ca == "/ca.pem"
    assert full.credentials is not None
    assert (full.credentials.user, full.credentials.password_file) == ("m@e", "/secret/place")
    assert str(full) == "rediss://m@e@[::1]:7000/3"
    assert RedisUrl.parse("redis://host?db=3").uid == RedisUrl.parse("redis://host:6379/3").uid
    default = RedisUrl.parse("redis://host?password-env=WORD").credentials
    assert default is not None
    assert default.user == "default"
    assert "host" in repr(RedisPayloads("redis://host"))


@pytest.mark.parametrize(
    "url",
    [
        "redis://",
        "redis:///0",
        "redis://a,b",
        "redis://host?sentinel-password-env=P",
        "redis://host?min-replicas=-1",
        "redis+sentinel://a,b",
        "redis+sentinel://a/main/x",
        "redis+sentinel://a/main?sentinel-user=me",
        "redis+sentinel://a/main?sentinel-password=secret",
        "redis://a..b",
        "redis://host:0",
        "redis://host:70000",
        "redis://host/db",
        "redis://host/-1",
        "redis://host/1?db=1",
        "redis://host?db=",
        "redis://host?db=1&db=2",
        "redis://host?nothing",
        "redis://host?colour=red",
        "redis://host?timeout=0",
        "redis://host?timeout=nan",
        "redis://host?ca=/ca.pem",
        "rediss://host?key=/key.pem",
        "redis://me@host",
        "redis://me@host?password-file=a&password-env=b",
        "redis://me:secret@host",
        "redis://:secret@host",
        "redis://me:sec/ret@host",
        "redis://me:sec?ret@host",
        "redis://host?password=secret",
        "redis://host#secret",
        "etcd://host",
    ],
)
def test_invalid_url_error_hides_secrets(url: str) -> None:
    with pytest.raises(StoreUrlInvalid) as caught:
        RedisUrl.parse(url)
    shown = f"{caught.value!r} {caught.value}"
    assert "secret" not in shown.replace("#secret", "")
    assert "sec/" not in shown
    assert "sec?" not in shown
