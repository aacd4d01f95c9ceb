"""The brokers of one run, each in a memory cgroup of its own."""

import contextlib
import http.client
import signal
from pathlib import Path
from typing import NamedTuple

from weirkit import DEADLINE, HOST, Cluster, MemoryCgroup, Server, free_port, output, until

MIB = 1 << 20
FSYNC_DELAY_MICROSECONDS = 10_000
# Go does not read the cgroup's limit, so nats-server gets this part of it as GOMEMLIMIT.
GO_HEAP_SHARE = 0.8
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


class Broker:
    """A server, its cgroup, and its peak resident memory over all of its starts."""

    def __init__(self, server: Server, http_port: int, cgroup: MemoryCgroup) -> None:
        self.server, self.http_port, self.cgroup = server, http_port, cgroup
        self.peak_mib = 0.0
        self.is_up = False

    def is_starting(self) -> bool:
        return not self.is_up

    def is_healthy(self) -> bool:
        self.server.check()
        with contextlib.closing(http.client.HTTPConnection(HOST, self.http_port, timeout=DEADLINE)) as connection:
            connection.request("GET", "/healthz")
            return connection.getresponse().status == http.HTTPStatus.OK

    def sample_memory(self) -> None:
        if self.server.running:
            # A process that is exiting has no memory figures.
            with contextlib.suppress(OSError, IndexError):
                self.peak_mib = max(self.peak_mib, self.server.peak_mib())

    def stop(self) -> None:
        def has_stopped() -> bool:
            self.sample_memory()
            return not self.server.running

        self.sample_memory()
        self.is_up = False
        self.server.send(signal.SIGTERM)
        until(f"{self.server.name} has stopped", has_stopped)
        self.server.kill()

    def death(self) -> str | None:
        """Why the broker ended, unless it runs or was stopped."""
        if self.cgroup.oom_kills():
            return f"{self.server.name} was killed for exceeding its memory limit"
        if self.server.child and not self.server.running:
            return f"{self.server.name} exited with status {self.server.child.returncode}"
        return None


def create(cleanup: contextlib.ExitStack, directory: Path, program: str, is_go: bool, cell: Cell, settings: str) -> list[Broker]:
    """Brokers that are not started yet. `cleanup` kills them and removes their cgroups."""
    http_ports = [free_port() for _ in range(cell.brokers)]
    own = [f'http: "{HOST}:{port}"\nserver_tags: [{tags}]\n{ACCOUNTS}{settings}' for port, tags in zip(http_ports, TAGS, strict=False)]
    brokers = []
    for server, port in zip(Cluster(directory, program, "broker", own).servers, http_ports, strict=True):
        cgroup = cleanup.enter_context(MemoryCgroup(server.name, cell.memory_mib * MIB))
        cleanup.enter_context(server)
        # In this order, the tracer stays outside the cgroup.
        tracer = slow_disk_launcher(directory / f"{server.name}.trace") if cell.disk == "slow" else []
        server.command = [*tracer, *cgroup.launcher(), *server.command]
        if is_go:
            server.environment = {"GOMEMLIMIT": f"{int(cell.memory_mib * GO_HEAP_SHARE)}MiB"}
        brokers.append(Broker(server, port, cgroup))
    return brokers


def start(brokers: list[Broker]) -> None:
    """Starts those that do not run, and waits until all are healthy."""
    for broker in brokers:
        broker.server.start()
    for broker in brokers:
        until(f"{broker.server.name} is healthy", broker.is_healthy, (OSError,))
        broker.is_up = True
