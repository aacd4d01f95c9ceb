"""kubectl and helm, always with the given kubeconfig."""

import base64
import json
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from weirkit import until

SCRIPTS = Path(__file__).resolve().parents[1]
PLATFORM, SYSTEM = "messaging", "weir-system"
TIMEOUT_SECONDS = 600


def run(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(command, input=stdin, text=True, capture_output=True, check=False, timeout=TIMEOUT_SECONDS)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stderr}{done.stdout}")
    return done.stdout


def wait[T](what: str, probe: Callable[[], T | None]) -> T:
    """The probe may say with an assertion what it is waiting for."""
    return until(what, probe, (AssertionError, OSError), pause=3, timeout=TIMEOUT_SECONDS)


def assert_condition(resource: Any, name: str, value: str = "True") -> None:
    metadata, status = resource["metadata"], resource.get("status", {})
    found: Any = next((it for it in status.get("conditions", []) if it["type"] == name), {})
    is_current = status.get("observedGeneration") == metadata["generation"]
    assert is_current and found.get("status") == value, f"{resource['kind']} {metadata['namespace']}/{metadata['name']}: {name}: {found}"


@dataclass(frozen=True)
class Kube:
    kubeconfig: Path

    def command(self, words: str, namespace: str) -> list[str]:
        return ["kubectl", f"--kubeconfig={self.kubeconfig}", *([f"--namespace={namespace}"] if namespace else []), *words.split()]

    def kubectl(self, words: str, *more: str, namespace: str = PLATFORM, stdin: str = "") -> str:
        return run(*self.command(words, namespace), *more, stdin=stdin)

    def helm(self, *arguments: str | Path) -> None:
        run("helm", f"--kubeconfig={self.kubeconfig}", f"--namespace={SYSTEM}", *arguments)

    def get(self, words: str, namespace: str = PLATFORM) -> Any:
        return json.loads(self.kubectl(f"get {words} -o json", namespace=namespace))

    def apply(self, manifest: str) -> None:
        self.kubectl("apply -f -", namespace="", stdin=manifest)

    def patch(self, name: str, namespace: str = PLATFORM, **spec: object) -> None:
        self.kubectl(f"patch {name} --type merge -p", json.dumps({"spec": spec}), namespace=namespace)

    def write_secret(self, name: str, data: dict[str, str], namespace: str = PLATFORM) -> None:
        self.apply(
            json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": namespace}, "stringData": data})
        )

    def read_secret(self, name: str, namespace: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.get(f"secret/{name}", namespace)["data"].items()}

    def brokers(self) -> list[Any]:
        return list(self.get("pods -l app.kubernetes.io/component=broker")["items"])
