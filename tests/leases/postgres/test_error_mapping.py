"""Which failed logins are mistakes in the setup, and which are outages."""

import pytest

from leases import LoginRefused, NotAStore, PermissionRefused, StoreUnavailable, StoreUrlInvalid
from leases._sql.postgres._error_mapping import NOT_POSTGRES, READ_ONLY, connect_error
from leases._sql.postgres._url import PostgresUrl

DOWN = 'connection to server at "certificate" failed: Connection refused Is the server running on that host'
WRONG_PASSWORD = "FATAL: 28P01: Passwort-Authentifizierung für Benutzer »shop« fehlgeschlagen"


@pytest.mark.parametrize(
    ("problems", "at_first", "once_open"),
    [
        ([[DOWN]], StoreUnavailable, StoreUnavailable),
        ([["FATAL: 57P03: das Datenbanksystem startet"]], StoreUnavailable, StoreUnavailable),
        ([["FATAL: 08P01: no more connections allowed (max_client_conn)"]], StoreUnavailable, StoreUnavailable),
        ([[WRONG_PASSWORD]], LoginRefused, LoginRefused),
        ([["FATAL: 42501: keine Berechtigung für Datenbank »shop«"]], PermissionRefused, PermissionRefused),
        ([["FATAL: 3D000: Datenbank »shop« existiert nicht"]], NotAStore, NotAStore),
        ([["FATAL: 42704: unbekannter Konfigurationsparameter »a«"]], StoreUrlInvalid, StoreUnavailable),
        ([["FATAL: 08P01: no such database: shop"]], NotAStore, StoreUnavailable),
        ([[NOT_POSTGRES]], NotAStore, StoreUnavailable),
        ([[DOWN, READ_ONLY]], NotAStore, StoreUnavailable),
        ([[READ_ONLY], [READ_ONLY]], NotAStore, StoreUnavailable),
        ([[READ_ONLY], [DOWN]], StoreUnavailable, StoreUnavailable),
        ([[DOWN], [WRONG_PASSWORD]], LoginRefused, StoreUnavailable),
        ([[READ_ONLY], [WRONG_PASSWORD]], LoginRefused, StoreUnavailable),
    ],
)
def test_failed_logins(problems, at_first, once_open):
    url = PostgresUrl.parse("postgresql://shop@db/shop")
    assert type(connect_error(url, "open", problems, is_open=False)) is at_first
    assert type(connect_error(url, "load", problems, is_open=True)) is once_open
