"""Parsing, validation and redaction of etcd URLs."""

import pytest

from leases import EtcdStore, StoreUrlInvalid
from leases._net._credentials import Credentials
from leases._net._endpoint import Endpoint, TlsFiles
from leases.etcd import EtcdUrl


def test_defaults() -> None:
    url = EtcdUrl.parse("etcd://h")
    assert url == EtcdUrl((Endpoint("h", 2379),), "tenure", None, None, None, 5.0)
    assert EtcdUrl.parse("etcd://h/") == url
    assert str(url) == "etcd://h:2379/tenure"


def test_all_components_are_parsed() -> None:
    url = EtcdUrl.parse(
        "etcd://app@H1:1,[::1]:2,10.0.0.3,h1:1/a/b%20%C3%A9?rpc=gateway&ca=/ca%201.pem&cert=/c&key=/k&password-file=/p&timeout=1.5"
    )
    assert url.endpoints == (
        Endpoint("h1", 1, tls=True),
        Endpoint("::1", 2, tls=True),
        Endpoint("10.0.0.3", 2379, tls=True),
    )
    assert url.prefix == "a/b é"
    assert url.rpc == "gateway"
    assert url.tls == TlsFiles("/ca 1.pem", "/c", "/k")
    assert url.credentials == Credentials("app", "/p")
    assert url.timeout == 1.5
    assert str(url) == "etcd://app@h1:1,[::1]:2,10.0.0.3:2379/a/b é"


def test_tls_defaults_to_the_system_trust_store() -> None:
    assert EtcdUrl.parse("etcd://h?tls=true").tls == TlsFiles()
    assert EtcdUrl.parse("etcd://h?tls=false").tls is None
    assert EtcdUrl.parse("etcd://h?tls=true").endpoints[0] == Endpoint("h", 2379, tls=True)


def test_uid_identifies_the_cluster() -> None:
    one, other = EtcdUrl.parse("etcd://b:1,a/x"), EtcdUrl.parse("etcd://user@A:2379,b:1/y?password-env=P")
    assert one.uid == other.uid == "etcd://a:2379,b:1"
    assert EtcdUrl.parse("etcd://a:2379").uid != one.uid


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("redis://h", "begin with 'etcd://'"),
        ("etcd:h", "begin with 'etcd://'"),
        ("etcd://", "invalid endpoint"),
        ("etcd:///prefix", "invalid endpoint"),
        ("etcd://h:1,,h:2", "invalid endpoint"),
        ("etcd://h:port", "invalid endpoint"),
        ("etcd://a..b", "invalid endpoint"),
        (f"etcd://{64 * 'a'}", "invalid endpoint"),
        ("etcd://h:0", "between 1 and 65535"),
        ("etcd://h:65536", "between 1 and 65535"),
        ("etcd://::1", "invalid endpoint"),
        ("etcd://h/a//b", "slashes"),
        ("etcd://h/%FF", "not valid UTF-8"),
        ("etcd://h/a#b", "fragment"),
        ("etcd://h?rpc=grpc", "neither"),
        ("etcd://h?rpc", "name=value"),
        ("etcd://h?rpc=", "empty"),
        ("etcd://h?rpc=gateway&rpc=etcd3py", "twice"),
        ("etcd://h?speed=1", "unknown option 'speed'"),
        ("etcd://h?tls=maybe", "neither"),
        ("etcd://h?tls=false&ca=/ca", "tls=false"),
        ("etcd://h?key=/k", "without cert="),
        ("etcd://h?timeout=0", "seconds"),
        ("etcd://h?timeout=nan", "seconds"),
        ("etcd://h?timeout=soon", "seconds"),
        ("etcd://h?password-file=/p", "no user"),
        ("etcd://user@h", "password-file="),
        ("etcd://user@h?password-file=/p&password-env=P", "not both"),
    ],
)
def test_invalid_url_is_rejected_with_a_reason(url: str, problem: str) -> None:
    with pytest.raises(StoreUrlInvalid, match=problem) as caught:
        EtcdStore(url)
    assert caught.value.url.startswith(url[:4])
    assert "@" not in caught.value.url
    assert "?" not in caught.value.url


@pytest.mark.parametrize(
    "url",
    [
        "etcd://user:hunter2@h",
        "etcd://h?password=x@hunter2",
        "u:hunter2@h",
        "etcd://user:hunter2@h:port/p",
        "etcd://user@h?password=hunter2",
        "etcd://user@h?password-file=/p&password=hunter2",
        "etcd://user@h?token=hunter2&speed=1",
        "etcd://user:hunter2/x@h:2379/p",
        "etcd://user:hunter2?x@h:2379/p",
        "etcd://user:ab?hunter2=x@h:2379",
        "etcd://user:hunter2#x@h:2379/p",
    ],
)
def test_a_password_is_refused_and_shown_nowhere(url: str) -> None:
    with pytest.raises(StoreUrlInvalid) as caught:
        EtcdUrl.parse(url)
    assert "hunter2" not in f"{caught.value}{caught.value!r}{caught.value.__cause__!r}{caught.value.__context__!r}"


def test_option_names_accept_underscores() -> None:
    assert EtcdUrl.parse("etcd://u@h?password_env=P") == EtcdUrl.parse("etcd://u@h?password-env=P")


def test_percent_encoded_whitespace_is_part_of_the_prefix() -> None:
    assert EtcdUrl.parse("etcd://h/shop%0A").prefix == "shop\n"
