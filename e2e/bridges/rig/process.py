"""Child processes, ports and waiting."""

import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

HOST = "127.0.0.1"
DEADLINE = float(os.environ.get("BRIDGE_DEADLINE", "240"))
TOOLS = Path(os.environ["BRIDGE_TOOLS"])
JAVA = ["java", "-Xmx768m", "-XX:+UseSerialGC", "-Djava.net.preferIPv4Stack=true"]

T = TypeVar("T")

# Below the ephemeral range, so that no outgoing connection takes the port of a server while it restarts.
_ports = random.sample(range(10_000, 20_000), 10_000)


def free_port() -> int:
    while True:
        port = _ports.pop()
        with contextlib.suppress(OSError), socket.create_server((HOST, port)):
            return port


def until(what: str, probe: Callable[[], T | None], tolerate: tuple[type[Exception], ...] = (), pause: float = 0.05) -> T:
    """The first true result of the probe."""
    deadline = time.monotonic() + DEADLINE
    last: Exception | None = None
    while time.monotonic() < deadline:
        try:
            if result := probe():
                return result
        except tolerate as error:
            last = error
        time.sleep(pause)
    raise AssertionError(f"timed out waiting until {what}" + (f"; last error: {last!r}" if last else ""))


def output(*command: str | Path) -> str:
    result = subprocess.run(command, check=False, capture_output=True, text=True)
    if result.returncode != 0:
        raise RuntimeError(f"{command} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def clean_up_on_sigterm() -> None:
    """Children have process groups of their own, so only this process can end them."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)


class Process:
    """A program that can be killed and started again. Signals reach its children too."""

    def __init__(self, log: Path, command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> None:
        self.log, self.command, self.environment = log, command, environment or {}
        self.child: subprocess.Popen[bytes] | None = None

    @property
    def running(self) -> bool:
        return self.child is not None and self.child.poll() is None

    def start(self, *ports: int) -> None:
        """Starts the program unless it runs, and waits until it listens."""
        if not self.running:
            with self.log.open("a") as log:
                print("--- started", file=log, flush=True)
                environment = {**os.environ, **self.environment}
                self.child = subprocess.Popen(
                    self.command,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    cwd=self.log.parent,
                    env=environment,
                    start_new_session=True,
                )
        until(f"{self.log.stem} listens", lambda: all(self.listens(port) for port in ports), (OSError,))

    def listens(self, port: int) -> bool:
        self.check()
        with socket.create_connection((HOST, port)):
            return True

    def check(self) -> None:
        assert self.running, f"{self.log.stem} has exited:\n{self.tail()}"

    def send(self, number: signal.Signals) -> None:
        if self.child and self.child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.child.pid, number)

    def kill(self) -> None:
        self.send(signal.SIGKILL)
        if self.child:
            self.child.wait()
            self.child = None

    def freeze(self) -> None:
        self.send(signal.SIGSTOP)

    def resume(self) -> None:
        self.send(signal.SIGCONT)

    def back_up(self, data: Path, kill: Callable[[], None], start: Callable[[], None]) -> Callable[[], None]:
        """Copies a directory as a volume snapshot does. The result restarts the program from that copy."""
        copy = Path(tempfile.mkdtemp(dir=data.parent)) / data.name
        self.freeze()
        try:
            output("cp", "--archive", "--sparse=always", data, copy)
        finally:
            self.resume()

        def restore() -> None:
            kill()
            shutil.rmtree(data)
            copy.rename(data)
            start()

        return restore

    def peak_mib(self) -> float:
        assert self.child
        status = Path(f"/proc/{self.child.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) / 1024

    def tail(self) -> str:
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        return "\n".join(line[:400] for line in lines[-25:])
