"""Load the pytest plugin with `pytest -p actors.testing._plugin`, whether or not its entry point has loaded it."""

import pytest

from _tenure import pytest_plugin


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    if not pluginmanager.is_registered(pytest_plugin):
        # Taking the entry point's name makes pytest skip it, instead of rejecting it as a duplicate.
        is_taken = pluginmanager.has_plugin("tenure") or pluginmanager.is_blocked("tenure")
        pluginmanager.register(pytest_plugin, None if is_taken else "tenure")
