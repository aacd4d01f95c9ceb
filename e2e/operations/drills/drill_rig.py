"""One `weir up`, its faults and its clients."""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from weirkit import HOST, Client, Process, output, until

from application import Application, Step
from monitoring import get

Spec = dict[str, Any]
WEIR = os.environ["WEIR"]
MONITOR_OFFSET = 4000
MQTT_OFFSET = 5
VOLUME_MIB = 512
REQUEST_TIMEOUT = 5


def merged(base: Spec, patch: Spec) -> Spec:
    nested = {key: merged(base[key], value) for key, value in patch.items() if isinstance(value, dict) and key in base}
    return {**base, **patch, **nested}


class Rig(contextlib.ExitStack):
    """The account shop with the stream orders. `app` is the User of its applications, and `admin` that of the person on call."""

    def __init__(self, directory: Path, port: int, brokers: int) -> None:
        super().__init__()
        self.directory, self.data, self.port = directory, directory / "data", port
        self.monitors = {f"weir-{index}": port + MONITOR_OFFSET + index for index in range(brokers)}
        self.manifests: dict[tuple[str, str], Spec] = {}
        # What a restart of the application's Deployment does.
        self.restart_application: Callable[[], object] | None = None
        self.on_start: Callable[[], object] = lambda: None
        self.examinations = 0
        self.tracer: Process | None = None
        self.data.mkdir(parents=True)
        self.patch("Account", "shop", {"jetstreamLimits": {"fileStore": "1Gi", "memoryStore": "64Mi"}})
        for name in ("app", "admin"):
            self.patch("User", name, {"accountRef": {"name": "shop"}})
        self.add_stream("orders", subjects=["orders.>"])
        self.up = self.up_process(mqtt_port=0)

    def up_process(self, mqtt_port: int) -> Process:
        flags = [
            f"--data={self.data}",
            f"--port={self.port}",
            f"--replicas={len(self.monitors)}",
            f"--mqtt-port={mqtt_port}",
            "--no-console",
        ]
        return Process(self.directory / "up.log", [WEIR, "up", self.directory / "manifests.yaml", *flags])

    def serve_mqtt(self) -> int:
        """Returns the MQTT port of weir-0. Call it before `start`."""
        self.up = self.up_process(self.port + MQTT_OFFSET)
        return self.port + MQTT_OFFSET

    def patch(self, kind: str, name: str, spec: Spec) -> None:
        """Creates or changes a resource."""
        self.manifests[kind, name] = merged(self.manifests.get((kind, name), {}), spec)
        documents = [
            json.dumps({"apiVersion": "weir.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
            for (kind, name), spec in self.manifests.items()
        ]
        (self.directory / "next").write_text("\n---\n".join(documents))
        (self.directory / "next").rename(self.directory / "manifests.yaml")

    def add_stream(self, name: str, **spec: object) -> None:
        self.patch("Stream", name.lower(), {"accountRef": {"name": "shop"}, "name": name, "replicas": len(self.monitors), **spec})

    def add_consumer(self, **spec: object) -> None:
        self.patch("Consumer", "billing", {"accountRef": {"name": "shop"}, "streamRef": {"name": "orders"}, **spec})

    def start(self) -> None:
        """Returns when all resources are reconciled."""
        self.callback(self.stop)
        self.up.start()
        until("the resources are ready", self.is_reconciled, (OSError,))
        self.on_start()

    def is_reconciled(self) -> bool:
        self.up.check()
        return (self.data / "status.json").read_text() == "[]"

    def stop(self) -> None:
        pids = [self.pid(broker) for broker in self.monitors]
        self.up.kill()
        for pid in filter(None, pids):
            os.kill(pid, signal.SIGKILL)

    def pid(self, broker: str) -> int | None:
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if f"{self.data}/{broker}/broker.conf".encode() in (process / "cmdline").read_bytes():
                    return int(process.name)
        return None

    def send(self, broker: str, number: signal.Signals) -> None:
        os.kill(until(f"{broker} runs", lambda: self.pid(broker)), number)

    def restart(self, broker: str, number: signal.Signals) -> None:
        """Returns when `weir up` has started it again."""
        former = self.pid(broker)
        self.send(broker, number)
        self.wait_for_restart(broker, former)

    def wait_for_restart(self, broker: str, former: int | None) -> None:
        until(f"{broker} restarts", lambda: self.pid(broker) not in (None, former))

    def wait_until_healthy(self, broker: str) -> None:
        until(f"{broker} is healthy", lambda: get(f"http://{HOST}:{self.monitors[broker]}/healthz"), (OSError,))

    def mount_volume(self) -> Path:
        """Gives weir-1 a small volume. Call it before `start`."""
        volume = self.data / "weir-1"
        volume.mkdir()
        output("mount", "-t", "tmpfs", "-o", f"size={VOLUME_MIB}m", "volume", volume)
        self.callback(output, "umount", "--lazy", volume)
        return volume

    def inject(self, broker: str, fault: str) -> None:
        """Changes the syncs of the broker's present process."""
        calls = "fsync,fdatasync"
        command = ["strace", "-f", "-o", "/dev/null", "-p", str(self.pid(broker)), f"--trace={calls}", f"--inject={calls}:{fault}"]
        tracer = self.enter_context(Process(self.directory / "strace.log", command))
        tracer.start()
        until("strace is attached", lambda: "attached" in tracer.tail())
        self.tracer = tracer

    def creds(self, user: str) -> Path:
        return self.data / f"keys/users/default/{user}.creds"

    def connect(self, user: str = "app", creds: str | None = None) -> Client:
        client = Client(self.port, REQUEST_TIMEOUT, creds or self.creds(user).read_text(), name=f"{user} client")
        try:
            client.flush()
        except OSError:
            client.socket.close()
            raise
        return client

    def run(self, step: Step, user: str = "app", creds: str | None = None, pause: float = 0.1) -> Application:
        application = Application(lambda: self.connect(user, creds), step, pause)
        self.callback(application.stop)
        return application

    def run_faulty(self, faulty: Step, repaired: Step, creds: str | None = None) -> None:
        """Runs `faulty` until a runbook restarts the application."""
        application = self.run(faulty, creds=creds)

        def restart() -> None:
            application.stop()
            self.run(repaired)

        self.restart_application = restart

    def doctor(self) -> list[Spec]:
        result = subprocess.run([WEIR, "doctor", self.data, "-o", "json"], check=False, capture_output=True, text=True)
        findings = list(json.loads(result.stdout)["findings"])
        assert result.returncode == (1 if findings else 0), result
        (self.directory / "doctor.json").write_text(result.stdout)
        self.examinations += 1
        return findings
