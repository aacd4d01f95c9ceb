"""Idle clients connect until the broker refuses them, which it must do before their sockets exhaust its cgroup."""

import os
import resource
import socket
import tempfile
from contextlib import ExitStack
from pathlib import Path

from weirkit import HOST, Server
from weirkit.cgroup import MemoryCgroup

# Small limits, so that memory runs out before the descriptors do.
LIMITS_MIB = (64, 96)
CLIENTS_PER_MIB_MIN = 64
TIMEOUT_SECONDS = 60
ACCOUNTS = "accounts { A { users: [{user: fleet, password: p}] }, B { users: [{user: bystander, password: p}] } }"


def log_in(stack: ExitStack, port: int, user: str) -> bytes:
    """Returns the broker's answer, and leaves the connection open."""
    connection = stack.enter_context(socket.create_connection((HOST, port), TIMEOUT_SECONDS))
    connection.sendall(f'CONNECT {{"verbose":false,"user":"{user}","pass":"p"}}\r\nPING\r\n'.encode())
    with connection.makefile("rb") as lines:
        return next((line.strip() for line in lines if line.startswith((b"PONG", b"-ERR"))), b"closed")


def fill(limit_mib: int) -> None:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cgroup = stack.enter_context(MemoryCgroup("connections", limit_mib << 20))
        server = stack.enter_context(Server(directory, os.environ["WEIR_SERVER"], "broker", ACCOUNTS))
        server.command = [*cgroup.launcher(), *server.command]
        server.start()
        clients = 0
        try:
            while (answer := log_in(stack, server.port, "fleet")) == b"PONG":
                clients += 1
        finally:
            assert cgroup.oom_kills() == 0, f"{clients} clients got a broker of {limit_mib} MiB killed"
        assert answer == b"-ERR 'server memory is nearly full'", answer
        assert clients >= CLIENTS_PER_MIB_MIN * limit_mib, f"{limit_mib} MiB admit only {clients} clients"
        assert log_in(stack, server.port, "bystander") == b"PONG", "another account is refused"
        print(f"ok: {limit_mib} MiB admit {clients} idle clients")


if __name__ == "__main__":
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    for limit in LIMITS_MIB:
        fill(limit)
