"""A copy of a running store, such as a restored backup, lists the hosts of the original."""

from dataclasses import dataclass

import pytest

from actors import Request, handles
from actors.entities import Entity, open_entities
from actors.testing import open_test_system
from tests.leases.sqlite._helpers import sql


@dataclass
class Add(Request[int]):
    amount: int


class Counter(Entity[Add, int]):
    @handles(Add)
    def add(self, msg: Add) -> int:
        self.state += msg.amount
        return self.state


@pytest.mark.system
async def test_requests_to_a_copy_never_reach_the_original(tmp_path):
    live, copy = tmp_path / "live.db", tmp_path / "copy.db"
    async with open_test_system() as system, open_entities(system, Counter, store=f"sqlite:{live}") as original:
        assert await original.ref(Counter, "a").ask(Add(1), timeout=60) == 1
        sql(live, f"VACUUM INTO '{copy}'")
        async with open_entities(system, Counter, store=f"sqlite:{copy}") as restored:
            assert await restored.ref(Counter, "a").ask(Add(1000), timeout=60) == 1001
        assert await original.ref(Counter, "a").ask(Add(0), timeout=60) == 1
