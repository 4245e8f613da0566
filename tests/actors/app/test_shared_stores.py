"""Two apps on one store whose entity classes have the same name."""

import pytest

from actors import Call, InvalidSetting, method
from actors.app import App
from actors.entities import Entity


@pytest.fixture(params=["sqlite", "postgres"])
def url(request, tmp_path):
    is_sqlite = request.param == "sqlite"
    return f"sqlite:{tmp_path / 'shared.db'}" if is_sqlite else request.getfixturevalue("postgres").create_database()


async def deposit(url, app_name, amount, stored_name=None):
    class Account(Entity[Call["Account"], int]):
        @method
        def deposit(self, amount: int) -> int:
            self.state += amount
            return self.state

    if stored_name is not None:
        Account.stored_name = stored_name
    app = App(app_name, store=url)
    app.entity(Account)
    async with app.open():
        return await app.ref(Account, "ada").ask(Account.deposit(amount))


async def test_a_second_app_must_choose_between_sharing_and_its_own_entities(url):
    assert await deposit(url, "wallet", 100) == 100
    with pytest.raises(InvalidSetting, match="App 'points' would share its Account entities with app 'wallet'"):
        await deposit(url, "points", 5000)
    assert await deposit(url, "points", 5000, "points.Account") == 5000
    assert await deposit(url, "renamed", 1, "Account") == 101
    assert await deposit(url, "wallet", 0) == 101


async def test_a_stored_name_protects_its_entities_too(url):
    assert await deposit(url, "wallet", 100, "Account") == 100
    with pytest.raises(InvalidSetting, match='set stored_name = "Account" on its class'):
        await deposit(url, "points", 5000)
