"""Child processes."""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Self

from weirkit.ports import HOST
from weirkit.waiting import until


def output(*command: str | Path) -> str:
    """Runs a command that must succeed."""
    result = subprocess.run(command, check=False, capture_output=True, text=True)
    if result.returncode != 0:
        raise RuntimeError(f"{command} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def clean_up_on_sigterm() -> None:
    """Children have process groups of their own, so only this process can end them."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)


class Process:
    """A program that can be killed and started again. Signals reach its children too. Leaving a `with` block kills it."""

    def __init__(self, log: Path, command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> None:
        self.log, self.command, self.environment = log, command, environment or {}
        self.child: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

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
