"""Load a fixture into a new store. The functions block, and use none of the code under test."""

import json
import shutil
from base64 import b64encode
from collections import defaultdict

from tests._postgres import sql
from tests._subprocess import ROOT

from ._shop import RELEASE

FIXTURES = ROOT / f"tests/formats/app-{RELEASE}"
STORES = ("sqlite", "postgres", "etcd")
ETCD_PREFIX = "tenure"


def enqueued_jobs(store):
    """Return the `id`, `enqueued_at` and `scheduled_at` of each job in the fixture of `store`, by label.

    The times are seconds since the epoch, and are up to a second earlier than the stored ones.
    """
    return json.loads((FIXTURES / "jobs.json").read_text())[store]


def load_sqlite(folder):
    """Copy the file into `folder`, and return its URL."""
    return f"sqlite:{shutil.copy(FIXTURES / 'shop.db', folder)}?timeout=60"


def load_postgres(url):
    """Restore the dump into the empty database at `url`, and return that."""
    sql(url, (FIXTURES / "postgres.sql").read_bytes())
    return url


def load_etcd(server):
    """Restore the leases and keys into an `EtcdServer` that has never been written to, and return the store's URL.

    Each key gets its original creation and modification revisions. A key outside the prefix uses up the others.
    """
    dump = json.loads((FIXTURES / "etcd.json").read_text())
    for lease, ttl in dump["leases"].items():
        server.ask("/v3/lease/grant", {"ID": lease, "TTL": ttl}, timeout=60)
    puts = defaultdict(list)
    for key, item in dump["keys"].items():
        put = {"key": b64encode(key.encode()).decode(), "value": item["value"], "lease": item["lease"]}
        for revision in {item["create_revision"], item["mod_revision"]}:
            puts[revision].append({"request_put": put})
    filler = [{"request_put": {"key": b64encode(b"filler").decode()}}]
    for revision in range(2, max(puts) + 1):
        reply = server.ask("/v3/kv/txn", {"success": puts.get(revision, filler)}, timeout=60)
        assert int(reply["header"]["revision"]) == revision, "the etcd server is not new"
    return server.url(ETCD_PREFIX, timeout=60)
