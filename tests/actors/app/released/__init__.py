"""Rolling deploys from the last release, and the stores in `tests/formats/app-*`, which earlier code wrote.

`_shop` has the app of `app-89f4a21d` and lists every stored job, and `_stores` loads it into a new store. `_crm` is the
app of `app-6c548342` and `_billing` that of `app-182ee1da`, whose stores `conftest` loads. tests/README.md describes
the files.
"""
