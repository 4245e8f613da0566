"""Run nginx on loopback."""

from __future__ import annotations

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


@contextmanager
def nginx(folder, locations):
    """Serve the `location` blocks, and yield the port. The log is `access.log` in `folder`."""
    program, port = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin"), free_port()
    if program is None:
        skip_or_fail("nginx is not installed")

    def is_listening():
        assert proxy.poll() is None, "nginx exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    (folder / "nginx.conf").write_text(CONFIG.format(port=port, locations=locations))
    with subprocess.Popen([program, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]) as proxy:
        try:
            wait_for(is_listening)
            yield port
        finally:
            proxy.kill()
