"""The app of a backend that names none. A child process finds an app by the module that has created it."""

from typing import Final

from actors.app import App

app: Final = App("django")
