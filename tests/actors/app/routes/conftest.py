"""The `route` fixture. Workers and their child processes start on demand, and last for all tests of this package."""

from contextlib import ExitStack, closing
from functools import cache

import pytest

from ._routes import ROUTES, Deployment, Route, TesterDeployment, parameters
from ._shop import WORKERS


@pytest.fixture(scope="package")
def deployment_on(tmp_path_factory, postgres):
    """A function that returns the shared `Deployment` on a store."""

    @cache
    def deployment_on(store):
        if store == "embedded":
            return Deployment(stack, WORKERS[store], "embedded:")
        url = postgres.create_database() if store == "postgresql" else f"sqlite:{tmp_path_factory.mktemp('app')}/app.db"
        return Deployment(stack, WORKERS[store], f"{url}?timeout=60")

    with ExitStack() as stack:
        yield deployment_on


@pytest.fixture(params=parameters(ROUTES))
def route(request, deployment_on):
    name = request.param
    with ExitStack() as stack:
        deployment = TesterDeployment(stack) if name.store == "testing" else deployment_on(name.store)
        yield stack.enter_context(closing(Route(name, deployment)))
