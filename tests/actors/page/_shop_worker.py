"""A second worker of the `Shop`, for `tenure run`."""

import os

from ._shop import Shop

app = Shop(url=os.environ["STORE"]).app
