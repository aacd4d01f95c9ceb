"""Brokers that each run in a memory cgroup of their own."""

import contextlib
import http.client
import os
import resource
import shutil
import signal
import sys
from pathlib import Path

from weirkit.cgroup import MemoryCgroup
from weirkit.ports import HOST
from weirkit.server import Server
from weirkit.waiting import DEADLINE, until

MIB = 1 << 20
# Go does not read the cgroup's limit, so nats-server gets this part of it as GOMEMLIMIT.
GO_HEAP_SHARE = 0.8
# See proc_pid_clear_refs(5).
RESET_PEAK = "5"


class Broker:
    """A server, its cgroup, and its peak resident memory over all of its starts."""

    def __init__(self, cleanup: contextlib.ExitStack, server: Server, http_port: int, memory_mib: int, is_go: bool) -> None:
        """Does not start the server. `cleanup` kills it and removes its cgroup."""
        self.cgroup = cleanup.enter_context(MemoryCgroup(server.name, memory_mib * MIB))
        self.server = cleanup.enter_context(server)
        self.http_port, self.is_go = http_port, is_go
        self.peak_mib = 0.0
        self.is_up = False
        server.command = [*self.cgroup.launcher(), *server.command]
        self.set_limit(memory_mib)

    def set_limit(self, memory_mib: int) -> None:
        """The server must not be running, because it reads its limit at startup."""
        self.cgroup.set_limit(memory_mib * MIB)
        if self.is_go:
            self.server.environment = {"GOMEMLIMIT": f"{int(memory_mib * GO_HEAP_SHARE)}MiB"}

    def is_starting(self) -> bool:
        return not self.is_up

    def _get(self, path: str) -> tuple[int, str]:
        with contextlib.closing(http.client.HTTPConnection(HOST, self.http_port, timeout=DEADLINE)) as connection:
            connection.request("GET", f"/{path}")
            response = connection.getresponse()
            return response.status, response.read().decode()

    def page(self, path: str) -> str:
        """A monitoring page, whatever its status."""
        return self._get(path)[1]

    def is_healthy(self) -> bool:
        self.server.check()
        return self._get("healthz")[0] == http.HTTPStatus.OK

    def sample_memory(self) -> None:
        if self.server.running:
            # A process that is exiting has no memory figures.
            with contextlib.suppress(OSError, IndexError):
                self.peak_mib = max(self.peak_mib, self.server.peak_mib())

    def reset_peak(self) -> None:
        """From now on, the peak is that of what follows."""
        self.peak_mib = 0.0
        if self.server.child and self.server.running:
            Path(f"/proc/{self.server.child.pid}/clear_refs").write_text(RESET_PEAK)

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


def prepare_machine() -> None:
    """Exits unless cgroups can be created."""
    try:
        with MemoryCgroup("probe", MIB):
            pass
    except OSError as error:
        sys.exit(f"cannot create a memory cgroup, which usually needs root: {error}")
    # Weir has to find its limit in the cgroup.
    os.environ.pop("GOMEMLIMIT", None)


def raise_open_files(needed: int) -> None:
    """Raises the limit as far as it goes, and exits if that is not enough."""
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    if open_files < needed:
        sys.exit(f"the hard limit of open files is {open_files}; the suite needs {needed}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))


def start(brokers: list[Broker]) -> None:
    """Starts those that do not run, and waits until all are healthy."""
    for broker in brokers:
        broker.server.start()
    for broker in brokers:
        until(f"{broker.server.name} is healthy", broker.is_healthy, (OSError,))
        broker.is_up = True


def remove_subdirectories(directory: Path) -> None:
    """Stores and the client's files are too large to keep."""
    for path in directory.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
