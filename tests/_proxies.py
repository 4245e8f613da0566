"""Run nginx or HAProxy on loopback."""

import os
import shutil
import socket
import subprocess
from contextlib import contextmanager

from tests._missing import skip_or_fail
from tests._polling import wait_for
from tests._ports import free_port

CONFIG = """
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {{}}
http {{
    access_log access.log;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    server {{
        listen 127.0.0.1:{port};
        {locations}
    }}
}}
"""

HAPROXY_CONFIG = """
global
    maxconn 100
listen chat
    bind 127.0.0.1:{port}
    mode http
    option httpchk
    retries 0
    timeout connect 60s
    timeout client 60s
    timeout server 60s
    timeout check 60s
"""


@contextmanager
def nginx(folder, locations):
    """Serve the `location` blocks, and yield the port. The log is `access.log` in `folder`."""
    port = free_port()
    (folder / "nginx.conf").write_text(CONFIG.format(port=port, locations=locations))
    with _running("nginx", port, "-p", folder, "-c", "nginx.conf", "-e", "stderr"):
        yield port


@contextmanager
def haproxy(folder, server_ports):
    """Balance between the servers with the default HTTP check and without retries, and yield the port."""
    port = free_port()
    servers = "".join(f"    server port{each} 127.0.0.1:{each} check inter 100ms\n" for each in server_ports)
    (folder / "haproxy.cfg").write_text(HAPROXY_CONFIG.format(port=port) + servers)
    with _running("haproxy", port, "-db", "-f", folder / "haproxy.cfg"):
        yield port


@contextmanager
def _running(name, port, *arguments):
    program = shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        skip_or_fail(f"{name} is not installed")

    def is_listening():
        assert proxy.poll() is None, f"{name} exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen([program, *arguments]) as proxy:
        try:
            wait_for(is_listening)
            yield
        finally:
            proxy.kill()
