"""Idle clients connect until the broker refuses them, which it must do before their sockets exhaust its cgroup."""

import os
import resource
import socket
import tempfile
from contextlib import ExitStack
from pathlib import Path

from weirkit import HOST, Server, clean_up_on_sigterm
from weirkit.cgroup import MemoryCgroup

# Small limits, so that memory runs out before the descriptors do.
# Each case has a limit in MiB, the length of the password, and the fewest clients per MiB. A connection keeps its
# credentials, so with those of a token's length it takes more memory than it is charged.
CASES = ((64, 1, 64), (96, 1, 64), (128, 7000, 48))
TIMEOUT_SECONDS = 60
ACCOUNTS = "accounts { A { users: [{user: fleet, password: $P}] }, B { users: [{user: bystander, password: $P}] } }"


def log_in(stack: ExitStack, port: int, user: str, password: str) -> bytes:
    """Returns the broker's answer, and leaves the connection open."""
    connection = stack.enter_context(socket.create_connection((HOST, port), TIMEOUT_SECONDS))
    connection.sendall(f'CONNECT {{"verbose":false,"user":"{user}","pass":"{password}"}}\r\nPING\r\n'.encode())
    with connection.makefile("rb") as lines:
        return next((line.strip() for line in lines if line.startswith((b"PONG", b"-ERR"))), b"closed")


def fill(limit_mib: int, password_bytes: int, clients_per_mib_min: int) -> None:
    password = "p" * password_bytes
    config = f"max_connect_line: 8192\nP: {password}\n{ACCOUNTS}"
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cgroup = stack.enter_context(MemoryCgroup("connections", limit_mib << 20))
        server = stack.enter_context(Server(directory, os.environ["WEIR_SERVER"], "broker", config))
        server.command = [*cgroup.launcher(), *server.command]
        server.start()
        clients = 0
        try:
            while (answer := log_in(stack, server.port, "fleet", password)) == b"PONG":
                clients += 1
        finally:
            assert cgroup.oom_kills() == 0, f"{clients} clients got a broker of {limit_mib} MiB killed"
        assert answer == b"-ERR 'server memory is nearly full'", answer
        assert clients >= clients_per_mib_min * limit_mib, f"{limit_mib} MiB admit only {clients} clients"
        assert log_in(stack, server.port, "bystander", password) == b"PONG", "another account is refused"
        print(f"ok: {limit_mib} MiB admit {clients} idle clients")


if __name__ == "__main__":
    clean_up_on_sigterm()
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    for case in CASES:
        fill(*case)
