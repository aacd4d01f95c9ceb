"""Runs an application's declarations against `weir up`, and observes their account.

Each client has one program in declarations/, which connects with NATS_URL and NATS_CREDS. It first prints the JSON list of its calls, such as
`bucket create`: an asset of settings.json, and an action. The first call of an asset can create it. For each input line, a JSON object with
`call` and `metadata`, the program makes that call and prints its error as a JSON string, which is empty after a success.

settings.json has, for each asset:

- `settings`, which its metadata or a policy can give it, and `protection`, which only a policy can;
- the spec of its `resource` and that of a `policy` resource, each with the keys that it `lacks` because it has no field for them.

The Rust client's test, e2e/tests/e2e/declarations.rs, reads the same file, and fails if a setting is missing from it.
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from weirkit import HOST, Client

from clients_rig import BUILD, DEADLINE_S, PORT, Process, Processes

type Metadata = dict[str, str]

BROKER_PORT = PORT + 30
SOURCES = Path(__file__).resolve().parent / "declarations"
ASSETS: dict[str, Any] = json.loads((SOURCES / "settings.json").read_text())
PROGRAMS = {
    "go": [str(BUILD / "declare")],
    "go-legacy": [str(BUILD / "declare"), "legacy"],
    "python": [sys.executable, "-B", str(SOURCES / "declare.py")],
    "javascript": ["node", str(BUILD / "javascript/declarations/declare.js")],
    "cli": [sys.executable, "-B", str(SOURCES / "cli.py")],
}
# The assets that a client can create only without metadata.
WITHOUT_METADATA = {"go-legacy": {"bucket"}, "python": {"store"}}
# What a resource needs to match a client's declaration. Every bucket of the Python client allows per-key TTLs.
EXTRA_FIELDS = {("python", "bucket"): {"limitMarkerTTL": "1m"}}
# The stream of the consumer.
JOBS = "JOBS"


class Account:
    """One broker under `weir up`, with an account whose resources can change, and a connection to it."""

    def __init__(self, processes: Processes) -> None:
        self.processes = processes
        self.manifest = processes.directory / "resources.yaml"
        data = processes.directory / "data"
        self.creds = data / "keys/users/default/owner.creds"
        self.command = [
            os.environ["WEIR"],
            "up",
            str(self.manifest),
            f"--data={data}",
            f"--port={BROKER_PORT}",
            "--replicas=1",
            "--no-console",
        ]

    def write(self, resources: list[tuple[str, str, dict[str, Any]]]) -> None:
        """Replaces the resources, each a kind, a name and a spec, beside the Account, its User and the Stream JOBS."""
        members = [("User", "owner", {}), ("Stream", "jobs", {"name": JOBS, "subjects": ["jobs.>"]}), *resources]
        documents = [("Account", "shop", {"jetstreamLimits": {"fileStore": "1Gi"}})]
        documents += [(kind, name, {"accountRef": {"name": "shop"}, **spec}) for kind, name, spec in members]
        texts = [
            json.dumps({"apiVersion": "weir.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
            for kind, name, spec in documents
        ]
        draft = self.manifest.with_suffix(".new")
        draft.write_text("\n---\n".join(texts))
        draft.replace(self.manifest)

    def start(self) -> Process:
        up = self.processes.start(self.command)
        up.prints("weir is up")
        self.client = Client(BROKER_PORT, DEADLINE_S, self.creds.read_text())
        return up

    def api(self, call: str, body: object = None) -> Any:
        return self.client.call(f"$JS.API.{call}", body)

    def refusal(self, call: str) -> str:
        return str(json.loads(self.client.request(f"$JS.API.{call}").payload).get("error"))

    def config(self, asset: str) -> Any:
        return self.api(call_on(asset, "INFO"))["config"]

    def settings(self, asset: str) -> Metadata:
        """All of Weir's keys, including the ownership mark and the record of a policy."""
        return {key: value for key, value in self.config(asset)["metadata"].items() if key.startswith("weir.")}

    def recreate(self, asset: str, settings: Metadata) -> None:
        """An update would not do, because a consumer's order is fixed at its creation."""
        config = self.config(asset)
        config["metadata"] |= settings
        self.api(call_on(asset, "DELETE"))
        self.api(call_on(asset, "CREATE"), {"stream_name": JOBS, "config": config} if asset == "consumer" else config)


def call_on(asset: str, verb: str) -> str:
    name = ASSETS[asset]["name"]
    return f"CONSUMER.{verb}.{JOBS}.{name}" if asset == "consumer" else f"STREAM.{verb}.{name}"


def patterns(asset: str) -> dict[str, str]:
    """Those of a policy for this asset."""
    name = ASSETS[asset]["name"]
    return {"streams": JOBS, "consumers": "*"} if asset == "consumer" else {"streams": name}


@dataclass
class Application:
    child: subprocess.Popen[str]

    def __post_init__(self) -> None:
        self.calls: dict[str, list[str]] = {}
        for call in self.read():
            self.calls.setdefault(call.split()[0], []).append(call)

    def read(self) -> Any:
        assert self.child.stdout
        line = self.child.stdout.readline()
        assert line, f"{self.child.args!r} has ended"
        return json.loads(line)

    def declare(self, call: str, metadata: Metadata) -> None:
        print(json.dumps({"call": call, "metadata": metadata or None}), file=self.child.stdin, flush=True)
        error = self.read()
        assert not error, f"{call} with {metadata}: {error}"


@contextmanager
def application_of(client: str, account: Account) -> Iterator[Application]:
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("NATS_")}
    variables = inherited | {"NATS_URL": f"nats://{HOST}:{BROKER_PORT}", "NATS_CREDS": str(account.creds)}
    with subprocess.Popen(PROGRAMS[client], env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        try:
            yield Application(child)
        finally:
            child.kill()
