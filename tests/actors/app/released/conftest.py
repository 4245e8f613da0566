"""Open the stores of a fixture. A test module names their folder with the fixture `folder`."""

import json
import shutil

import pytest
import trio

from actors.cli import main
from tests._postgres import sql


@pytest.fixture(params=["sqlite", "postgres"])
def written_on(request):
    return request.param


@pytest.fixture
def restored(folder, written_on, request, tmp_path):
    if written_on == "sqlite":
        return f"sqlite:{shutil.copy(folder / 'sqlite.db', tmp_path)}"
    sql(url := request.getfixturevalue("postgres").create_database(), (folder / "postgres.sql").read_bytes())
    return url


@pytest.fixture
def ids(folder, written_on):
    return json.loads((folder / f"{written_on}.json").read_text())


@pytest.fixture
def tenure(capsys):
    async def run(*arguments):
        status = await trio.to_thread.run_sync(main, [*map(str, arguments)])
        output, errors = capsys.readouterr()
        assert status == 0, errors
        return output

    return run
