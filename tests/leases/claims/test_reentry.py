"""A task never waits in silence for a lock that it holds."""

import pytest
import trio

from leases import ClaimTaken, List, MutexReentered, open_leases
from leases.memory import MemoryStore
from lifecycle._util._struct import replace
from tests.leases._etcd import EtcdServer

WAYS = {
    "mutex": lambda leases: leases.mutex("accounts/17"),
    "claim": lambda leases: leases.claim("accounts/17"),
    "hold": lambda leases: leases.claim("accounts/17").hold(),
    "campaign": lambda leases: leases.election("accounts/17").campaign(b""),
}


@pytest.mark.parametrize("outer", WAYS)
@pytest.mark.parametrize("inner", WAYS)
async def test_any_second_acquisition_is_refused(autojump_clock, outer, inner):
    async with open_leases("embedded:") as leases:
        for _ in range(2):
            async with WAYS[outer](leases), leases.mutex("accounts/18"):
                with pytest.raises(MutexReentered, match="accounts/17"):
                    await WAYS[inner](leases).__aenter__()


async def test_attempts_that_end_by_themselves_keep_their_results(autojump_clock, caplog):
    async with open_leases("embedded:") as leases, open_leases("embedded:") as unrelated, leases.claim("a") as held:
        with pytest.raises(ClaimTaken):
            await leases.claim("a").try_hold().__aenter__()
        with pytest.raises(trio.TooSlowError), trio.fail_after(5):
            await leases.mutex("a").__aenter__()
        async with unrelated.mutex("a"):
            await held.release()
        async with leases.mutex("a"):
            assert caplog.text.count("Lock 'a' is not reentrant") == 1


async def test_waiter_takes_over_although_a_listing_of_keys_has_no_leases(autojump_clock, monkeypatch):
    """As on etcd 3.7."""
    transact, order = MemoryStore.transact, []

    async def without_leases(self, compares, actions, *rest):
        result = await transact(self, compares, actions, *rest)
        if actions and isinstance(actions[0], List) and actions[0].keys_only and result.succeeded:
            page, *others = result.answers
            items = tuple(replace(item, lease=0) for item in page.items)
            return replace(result, answers=(replace(page, items=items), *others))
        return result

    async def work(number):
        async with leases.mutex("a"):
            await trio.sleep(1)
            order.append(number)

    monkeypatch.setattr(MemoryStore, "transact", without_leases)
    async with open_leases("embedded:") as leases, trio.open_nursery() as nursery:
        for number in range(3):
            nursery.start_soon(work, number)
    assert sorted(order) == [0, 1, 2]


@pytest.mark.system
async def test_one_name_under_two_prefixes_is_two_locks():
    with EtcdServer() as etcd:
        async with (
            open_leases(etcd.url("staging")) as staging,
            open_leases(etcd.url("production")) as production,
            open_leases(etcd.url("staging")) as staging_again,
            staging.mutex("migrate"),
            production.mutex("migrate"),
        ):
            with pytest.raises(MutexReentered):
                await staging_again.mutex("migrate").__aenter__()
