"""The brokers of one run, each in a memory cgroup of its own."""

import contextlib
from pathlib import Path
from typing import NamedTuple

from weirkit import HOST, Cluster, free_port, output
from weirkit.limited import Broker

FSYNC_DELAY_MICROSECONDS = 10_000
# APP and OTHER hash to the same connection of the default route pool.
ACCOUNTS = """
accounts {
  APP { jetstream: enabled, users: [{user: app, password: secret}] }
  OTHER { jetstream: enabled, users: [{user: neighbour, password: secret}] }
  LARGE { jetstream: enabled, users: [{user: large, password: secret}] }
  SYS { users: [{user: sys, password: secret}] }
}
system_account: SYS
"""
# The tag `with-N` places a stream on brokers 0 and N.
TAGS = ("only-0, with-1, with-2", "with-1", "with-2")
# Thousands of handshakes share the machine's cores with their clients.
HANDSHAKE_SECONDS = 120


class Cell(NamedTuple):
    """One combination of the matrix."""

    memory_mib: int
    brokers: int
    disk: str

    def __str__(self) -> str:
        return f"{self.memory_mib}MiB/{self.brokers}/{self.disk}"


def slow_disk_launcher(trace: Path) -> list[str | Path]:
    """A prefix for a command that delays its fsyncs, as `bench --slow-disk` does. The tracer is not the program's parent."""
    calls = "fsync,fdatasync,syncfs"
    tracer = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "--signal=none", "--raw=all"]
    # strace stops a new thread at every call until it makes a traced one. Threads of Go and Rust begin with `sigaltstack`.
    return [*tracer, "-o", trace, f"--trace={calls},sigaltstack", f"--inject={calls}:delay_exit={FSYNC_DELAY_MICROSECONDS}"]


def tls_settings(certificate: Path) -> str:
    """Creates a self-signed certificate."""
    key = certificate.with_suffix(".key")
    algorithm = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    names = ["-subj", "/CN=broker", "-addext", f"subjectAltName=IP:{HOST}"]
    output("openssl", "req", "-x509", *algorithm, *names, "-keyout", key, "-out", certificate)
    return (
        f'tls {{ cert_file: "{certificate}", key_file: "{key}", timeout: {HANDSHAKE_SECONDS} }}\n'
        f"authorization {{ timeout: {HANDSHAKE_SECONDS} }}\n"
    )


def create(cleanup: contextlib.ExitStack, directory: Path, program: str, is_go: bool, cell: Cell, settings: str) -> list[Broker]:
    """Brokers that are not started yet. `cleanup` kills them and removes their cgroups."""
    http_ports = [free_port() for _ in range(cell.brokers)]
    own = [f'http: "{HOST}:{port}"\nserver_tags: [{tags}]\n{ACCOUNTS}{settings}' for port, tags in zip(http_ports, TAGS, strict=False)]
    brokers = []
    for server, port in zip(Cluster(directory, program, "broker", own).servers, http_ports, strict=True):
        brokers.append(Broker(cleanup, server, port, cell.memory_mib, is_go))
        if cell.disk == "slow":
            # In this order, the tracer stays outside the cgroup.
            server.command = [*slow_disk_launcher(directory / f"{server.name}.trace"), *server.command]
    return brokers
