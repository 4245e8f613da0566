"""The stores in `tests/formats/app-89f4a21d`, which an `App` of that release wrote.

`_shop` has the app and lists every stored job. `_stores` loads a fixture into a new store, and `_write` is the script
that wrote them. tests/README.md describes the files.

`_crm` and `_write_crm` are the app and the script of `app-6c548342`, and `_billing` and `_write_billing` are those of
`app-182ee1da`. `conftest` loads the stores of both.
"""
