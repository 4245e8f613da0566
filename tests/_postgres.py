"""Real PostgreSQL and PgBouncer servers for tests and benchmarks. The methods block.

The programs come from the directory `$TENURE_TEST_POSTGRES`, PATH, Debian's package or `.servers`.
"""

import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import weakref
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

import psycopg
import trio

from tests._missing import skip_or_fail
from tests._polling import wait_for
from tests._ports import free_ports
from tests._temp_dirs import quick_place

UNPACKED = Path(__file__).parent.parent / ".servers" / "root"
TIMEOUT = 90.0

# The superuser `tenure` needs no password. The user `certified` needs a client certificate, and all others a password.
HBA = """\
local all tenure trust
host all tenure 127.0.0.1/32 trust
hostssl all certified 127.0.0.1/32 cert
host all all 127.0.0.1/32 scram-sha-256
local replication tenure trust
"""


def require_postgres():
    """Return the directory of the server's programs. If there is none, skip the test, or fail it when CI is set."""
    packaged = [found for root in (Path("/"), UNPACKED) for found in sorted(root.glob("usr/lib/postgresql/*/bin"))]
    path = os.environ.get("TENURE_TEST_POSTGRES") or os.pathsep.join([*os.get_exec_path(), *map(str, packaged)])
    initdb = shutil.which("initdb", path=path)
    if initdb is None:
        skip_or_fail("PostgreSQL was not found: run `make servers`, or set TENURE_TEST_POSTGRES")
    return Path(initdb).resolve().parent


class PostgresServer:
    """A server on a loopback port, whose data and port persist across restarts. A `with` block starts and deletes it.

    `settings` are server parameters. `tls` is a `Certificates`. `parent` holds the data, by default in memory.
    With a running `primary`, this server is its standby. `environment` has variables for the server's processes.
    """

    def __init__(self, *, tls=None, parent=None, primary=None, environment=(), **settings):
        self.programs = require_postgres()
        self.place = Path(tempfile.mkdtemp(prefix="tenure-postgres-", dir=parent or quick_place()))
        (self.port,) = free_ports(1)
        self._processes = []  # at most one
        self._databases = count()
        self._delete = weakref.finalize(self, _delete, self._processes, self.place)
        self._options = {"cwd": self.place, "env": {"PATH": os.defpath}, "stdin": subprocess.DEVNULL}
        self._settings = {
            "port": self.port,
            "listen_addresses": "127.0.0.1",
            "unix_socket_directories": self.place,
            "hba_file": self.place / "hba",
            "password_encryption": "scram-sha-256",
            "dynamic_shared_memory_type": "mmap",  # The default leaves files in /dev/shm after a kill.
            **settings,
        }
        (self.place / "hba").write_text(HBA)
        if tls is not None:
            pair = tls.server("localhost")
            files = {"ssl_cert_file": pair.cert, "ssl_key_file": pair.key, "ssl_ca_file": tls.ca}
            self._settings |= {name: shutil.copy(file, self.place) for name, file in files.items()} | {"ssl": "on"}
        if self.programs.is_relative_to(UNPACKED.resolve()):
            self._use_unpacked_packages()
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
            user = pwd.getpwnam("nobody")
            self._options |= {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
            for path in self.place, *self.place.iterdir():
                os.chown(path, user.pw_uid, user.pw_gid)
        if primary is None:
            self.run("initdb", "-D", "data", "-U", "tenure", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
        else:
            source = f"host={primary.place} port={primary.port} user=tenure"
            self.run("pg_basebackup", "-D", "data", "-d", source, "-R", "--checkpoint=fast", "--no-sync")
        self._options["env"].update(environment)

    def _use_unpacked_packages(self):
        root = UNPACKED.resolve()
        if os.geteuid() == 0 and not all(parent.stat().st_mode & 0o001 for parent in root.parents):
            copy = Path(tempfile.mkdtemp(prefix="tenure-postgres-"))  # The user `nobody` cannot enter the checkout.
            weakref.finalize(self, shutil.rmtree, copy)
            shutil.copytree(root, copy, symlinks=True, dirs_exist_ok=True)
            self.programs, root = copy / self.programs.relative_to(root), copy
        self._options["env"]["LD_LIBRARY_PATH"] = os.pathsep.join(map(str, root.glob("usr/lib/*-linux-*")))

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self._delete()

    @property
    def endpoint(self):
        return f"127.0.0.1:{self.port}"

    @property
    def process_id(self):
        """The PID of the postmaster, which is the parent of all other server processes."""
        return self._processes[0].pid

    def url(self, database="postgres"):
        return f"postgresql://tenure@{self.endpoint}/{database}"

    def create_database(self, options=""):
        """Create an empty database and return its URL."""
        name = f"test_{next(self._databases)}"
        sql(self.url(), f"CREATE DATABASE {name} {options}")
        return self.url(name)

    @contextmanager
    def pooler(self, mode="transaction", databases="*", **settings):
        """Run PgBouncer in front of this server, and yield its endpoint. It knows only the user `tenure`."""
        path = os.pathsep.join([*os.get_exec_path(), "/usr/sbin", str(UNPACKED.parent / "bin")])
        program = shutil.which("pgbouncer", path=path) or skip_or_fail("PgBouncer was not found: run `make servers`")
        (port,) = free_ports(1)
        users, config = self.place / "users", self.place / f"pooler-{port}.ini"
        users.write_text('"tenure" ""\n')
        settings = {
            "listen_addr": "127.0.0.1",
            "listen_port": port,
            "unix_socket_dir": "",
            "pool_mode": mode,
        } | settings
        settings = {"auth_type": "trust", "auth_file": users} | settings
        if "user" in self._options:  # It changes its user itself, after loading libraries that `nobody` may not read.
            settings["user"] = "nobody"
        lines = "[databases]", f"{databases} = host=127.0.0.1 port={self.port}", "[pgbouncer]"
        config.write_text("\n".join([*lines, *(f"{name} = {value}" for name, value in settings.items()), ""]))
        with (self.place / "log").open("ab") as log, subprocess.Popen([program, config], stderr=log) as process:
            try:
                self._wait_until(process, lambda: _is_listening(port))
                yield f"127.0.0.1:{port}"
            finally:
                process.kill()

    def run(self, program, *arguments):
        """Run one of PostgreSQL's programs and return its output."""
        done = subprocess.run([self.programs / program, *arguments], capture_output=True, text=True, **self._options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start(self):
        """Start the server and wait until it accepts connections."""
        assert not self._processes
        command = [self.programs / "postgres", "-D", "data", *(f"--{n}={value}" for n, value in self._settings.items())]
        with (self.place / "log").open("ab") as log:
            self._processes.append(subprocess.Popen(command, stdout=log, stderr=log, **self._options))
        address = f"{self.url()}?connect_timeout=10".encode()
        self._wait_until(self._processes[0], lambda: psycopg.pq.PGconn.ping(address) == psycopg.pq.Ping.OK)

    def _wait_until(self, process, is_ready):
        deadline = time.monotonic() + TIMEOUT
        while not is_ready():
            assert process.poll() is None, (self.place / "log").read_text()
            assert time.monotonic() < deadline, "the server did not start in time"
            time.sleep(0.02)

    def stop(self):
        """Disconnect all clients and shut down cleanly."""
        _end(self._processes, signal.SIGINT)

    def kill(self):
        """Send SIGKILL to every server process, so that the next start recovers from the write-ahead log."""
        os.kill(self.process_id, signal.SIGSTOP)  # It must not fork while its children are listed.
        os.waitpid(self.process_id, os.WUNTRACED)
        while children := _running_children(self.process_id):
            for child in children:
                os.kill(child, signal.SIGKILL)
            time.sleep(0.01)
        _end(self._processes, signal.SIGKILL)


def sql(url, statement):
    """Run SQL in the database of a store URL, ignoring its options, and return any rows."""
    with psycopg.connect(url.partition("?")[0], autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None


def index_entries_read(url, table):
    """Return the total for a table's indexes, once all other sessions have ended. They report it then at the latest."""
    others = "datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
    wait_for(lambda: not sql(url, f"SELECT 1 FROM pg_stat_activity WHERE {others}"))
    [(count,)] = sql(url, f"SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relname = '{table}'")
    return int(count or 0)


async def until(url, query):
    """Wait until a query returns a row, whatever Trio's clock does."""
    deadline = time.monotonic() + TIMEOUT
    while not await trio.to_thread.run_sync(sql, url, query):
        assert time.monotonic() < deadline, query
        await trio.to_thread.run_sync(time.sleep, 0.01)


def _is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _running_children(parent):
    children = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            state, parent_id, *_ = Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()
            if int(parent_id) == parent and state != b"Z":
                children.append(int(name))
    return children


def _end(processes, signal_number):
    for process in processes:
        process.send_signal(signal_number)
        process.wait(TIMEOUT)
    processes.clear()


def _delete(processes, place):
    for process in processes:
        process.send_signal(signal.SIGQUIT)
        while True:  # It would wait a minute for a client that connects now and sends nothing.
            with suppress(subprocess.TimeoutExpired):
                process.wait(1)
                break
            for child in _running_children(process.pid):
                with suppress(ProcessLookupError):
                    os.kill(child, signal.SIGKILL)
    processes.clear()
    shutil.rmtree(place)
