"""Most tests of jobs run them in an `App`, so they share its fixtures."""

from tests.actors.app.conftest import _no_overrides, any_url, url  # noqa: F401
