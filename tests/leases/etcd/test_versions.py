"""Loading etcd3-py, and differences between etcd versions."""

import sys

import pytest
import trio

from leases import NO_LEASE, Etcd3PyMissing, EtcdStore, open_store
from leases.etcd import _etcd3py
from tests.leases._etcd import EtcdServer


async def test_a_slow_import_does_not_count_against_the_timeout(etcd_default, mock_clock, monkeypatch):
    original = _etcd3py._import

    def slow_import():
        trio.from_thread.run_sync(mock_clock.jump, 60)
        return original()

    monkeypatch.setattr(_etcd3py, "_import", slow_import)
    async with open_store(etcd_default.url("slow-import")) as store:
        assert await store.get("a") is None
    assert trio.current_time() == 60


async def test_etcd3py_is_required_only_if_the_url_selects_it(etcd_default, monkeypatch):
    monkeypatch.delitem(sys.modules, "leases.etcd._etcd3py_session", raising=False)
    monkeypatch.setitem(sys.modules, "etcd3", None)
    async with open_store(etcd_default.url("no-library")) as store:
        await store.put("a", b"1", lease=NO_LEASE)
        assert (await store.get("a")).value == b"1"
    with pytest.raises(Etcd3PyMissing):
        async with open_store(etcd_default.url(rpc="etcd3py")):
            pass


@pytest.mark.parametrize(("version", "warns"), [("3.4.9", True), ("3.4.23", False), ("3.6.0-rc.1", False), ("", False)])
async def test_an_unsupported_version_is_logged(etcd_default, monkeypatch, caplog, version, warns):
    async def reported(self):
        return version

    monkeypatch.setattr(EtcdStore, "_fetch_version", reported)
    async with open_store(etcd_default.url(rpc="gateway")):
        assert ("Upgrade to 3.4.23" in caplog.text) == warns


@pytest.mark.parametrize("binary", ["default", "alternate"])
async def test_a_jwt_login_survives_role_changes(binary, tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("secret")
    with EtcdServer(binary, "--auth-token", f"jwt,priv-key={secret},sign-method=HS256") as server:

        async def add_role(name):
            await server.call("/v3/auth/role/add", {"name": name}, token=await server.log_in("root", "secret"))

        await server.enable_auth("secret")
        async with open_store(f"etcd://root@{server.endpoint}?password-file={secret}") as store:
            lease_id = (await store.grant(60)).id
            await add_role("one")
            assert await store.keep_alive([lease_id]) == {lease_id: 60}
            await add_role("two")
            await store.put("a", b"1", lease=NO_LEASE)
            await add_role("three")
            assert (await store.get("a")).version == 1
