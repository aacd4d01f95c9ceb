"""One instance of weir-bridge."""

import json
import os
import signal
from http.client import HTTPException
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from weirkit import DEADLINE, HOST, Process, free_port, until

from rig.place import Spec

MAX_RSS_MIB = 128
_opener = build_opener(ProxyHandler({}))


class Bridge(Process):
    def __init__(self, log: Path, name: str, spec: Spec, arguments: list[str]) -> None:
        self.name, self.spec, self.port = name, spec, free_port()
        self.file = log.with_suffix(".json")
        super().__init__(log, [os.environ["WEIR_BRIDGE"], self.file, "--monitor", f"{HOST}:{self.port}", *arguments])

    def start(self, *ports: int) -> None:
        self.file.write_text(
            json.dumps({"apiVersion": "weir.dev/v1alpha1", "kind": "Bridge", "metadata": {"name": self.name}, "spec": self.spec})
        )
        super().start(self.port, *ports)

    def stop(self) -> None:
        assert self.child
        self.send(signal.SIGTERM)
        assert self.child.wait(DEADLINE) == 0, self.tail()
        self.child = None

    def get(self, path: str) -> str:
        self.check()
        with _opener.open(f"http://{HOST}:{self.port}{path}", timeout=10) as response:
            return str(response.read().decode())

    def status(self) -> Spec:
        status: Spec = until("/status answers", lambda: json.loads(self.get("/status")), (OSError, HTTPException))
        return status

    def reaches(self, phase: str) -> Spec:
        return until(f"the bridge is {phase}", lambda: status if (status := self.status())["phase"] == phase else None)

    def fails_with(self, phase: str, *reasons: str) -> str:
        """Waits for the phase and one of the reasons, and returns the error's message."""

        def error() -> Spec | None:
            status = self.status()
            last: Spec = status.get("lastError", {})
            return last if status["phase"] == phase and last.get("reason") in reasons else None

        return str(until(f"the bridge is {phase} with {' or '.join(reasons)}", error)["message"])

    def gaps(self) -> list[tuple[str, str]]:
        """The reason and the range of each."""
        return [(gap["reason"], gap["range"]) for gap in self.status().get("gaps", [])]

    def metric(self, name: str) -> float:
        """The sum over all labels."""
        return sum(float(line.split()[-1]) for line in self.get("/metrics").splitlines() if line.startswith(f"weir_bridge_{name}{{"))
