"""Times the commands of `weir` on a small input and on one that is ten times as large, and prints one table.

WEIR, WEIR_SERVER and NATS_SERVER name the programs.
"""

import argparse
import json
import os
import re
import tempfile
import time
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from weirkit import HOST, Client, Process, Server, clean_up_on_sigterm, free_port, output, until
from weirkit.ports import free_up_port

MESSAGES_PER_STREAM = 10
PAYLOAD = b"x" * 128
REQUESTS_IN_FLIGHT = 100
GROWTH = 10
UP_TIMEOUT_S = 600

# The name of each row, and its seconds.
type Times = Iterator[tuple[str, float]]


def weir(*arguments: str | Path) -> float:
    """Runs a command that must succeed, and returns its seconds."""
    began = time.monotonic()
    output(os.environ["WEIR"], *arguments)
    return time.monotonic() - began


@contextmanager
def running(directory: Path, variable: str, name: str) -> Iterator[Server]:
    """A standalone server with default settings, whose program the environment variable names."""
    with Server(directory, os.environ[variable], name) as server:
        server.start()
        until(f"{name} serves JetStream", lambda: Client(server.port).call("$JS.API.INFO"), (AssertionError,))
        yield server


def call_all(client: Client, requests: list[tuple[str, bytes]]) -> None:
    sid, inbox = client.inbox()
    for first in range(0, len(requests), REQUESTS_IN_FLIGHT):
        batch = requests[first : first + REQUESTS_IN_FLIGHT]
        for subject, payload in batch:
            client.publish(subject, payload, inbox)
        for _ in batch:
            response = json.loads(client.receive(sid).payload)
            assert "error" not in response, response


def fill(server: Server, count: int) -> None:
    """Creates streams, each with a few messages and a consumer."""
    client = Client(server.port)
    names = [f"S{number}" for number in range(count)]
    streams = {name: {"name": name, "subjects": [f"{name}.>"]} for name in names}
    consumers = {name: {"stream_name": name, "config": {"durable_name": "worker", "ack_policy": "explicit"}} for name in names}
    call_all(client, [(f"$JS.API.STREAM.CREATE.{name}", json.dumps(body).encode()) for name, body in streams.items()])
    call_all(client, [(f"$JS.API.CONSUMER.CREATE.{name}.worker", json.dumps(body).encode()) for name, body in consumers.items()])
    call_all(client, [(f"{name}.{number}", PAYLOAD) for name in names for number in range(MESSAGES_PER_STREAM)])


def check_streams(server: Server, count: int) -> None:
    info = Client(server.port).call("$JS.API.INFO")
    assert (info["streams"], info["consumers"]) == (count, count), info


def console(directory: Path, server: Server, count: int) -> Times:
    """The first request of each page, which no cache serves."""
    port = free_port()
    command = [os.environ["WEIR"], "console", "--no-context", "--server", server.url, "--port", str(port)]
    with Process(directory / "console.log", command) as process:
        process.start(port)
        token = until("the console prints its token", lambda: re.search(r"\b[0-9a-f]{32}\b", process.tail()))[0]
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.addheaders = [("Authorization", f"Bearer {token}")]

        def get(path: str) -> Any:
            with opener.open(f"http://{HOST}:{port}/api/{path}") as response:
                return json.load(response)

        account = get("accounts")[0]
        for page in ("findings", "streams", "consumers"):
            began = time.monotonic()
            rows = get(f"{page}?account={account}")["rows"]
            yield f"console: {page}", time.monotonic() - began
            assert page == "findings" or len(rows) == count, f"{page} has {len(rows)} rows"


def inspection(directory: Path, count: int) -> Times:
    with running(directory, "WEIR_SERVER", "broker") as server:
        fill(server, count)
        yield "doctor", weir("doctor", "--no-context", "--server", server.url)
        yield from console(directory, server, count)


def backups(directory: Path, count: int) -> Times:
    repository = directory / "repository"
    with running(directory, "WEIR_SERVER", "original") as server:
        fill(server, count)
        login = ("--no-context", "--server", server.url)
        yield "backup", weir("backup", "create", repository, *login)
        yield "backup, nothing new", weir("backup", "create", repository, *login)
    with running(directory, "WEIR_SERVER", "restored") as server:
        login = ("--no-context", "--server", server.url)
        yield "restore", weir("restore", repository, *login)
        check_streams(server, count)
        yield "restore --replace", weir("restore", repository, "--replace", *login)
        check_streams(server, count)


def imports(directory: Path, count: int) -> Times:
    with running(directory, "NATS_SERVER", "source") as source:
        fill(source, count)
    yield "import", weir("import", directory / source.name, "--to", directory / "repository")


def migration(directory: Path, count: int) -> Times:
    with running(directory, "NATS_SERVER", "source") as source, running(directory, "WEIR_SERVER", "target") as target:
        fill(source, count)
        yield "migrate --offline", weir("migrate", "--from", source.url, "--to", target.url, "--offline", "--cut-over")
        check_streams(target, count)


def manifests(count: int) -> str:
    """One Account. A tenth of the resources are its Users, and the others are Streams with a Consumer each."""

    def resource(kind: str, name: str, **spec: object) -> str:
        return json.dumps({"apiVersion": "weir.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})

    account = {"name": "shop"}
    users = count // 10
    resources = [resource("Account", "shop", jetstreamLimits={"fileStore": "1Gi"})]
    resources += [resource("User", f"u{number}", accountRef=account) for number in range(users)]
    for number in range((count - users) // 2):
        name = f"s{number}"
        resources.append(resource("Stream", name, accountRef=account, subjects=[f"{name}.>"]))
        resources.append(resource("Consumer", name, streamRef={"name": name}))
    return "\n---\n".join(resources)


def reconciliation(directory: Path, count: int) -> Times:
    path = directory / "manifests.yaml"
    path.write_text(manifests(count))
    options = ("--once", "--replicas", "1", "--port", str(free_up_port()), "--timeout", str(UP_TIMEOUT_S))
    yield "up --once", weir("up", path, "--data", directory / "data", *options)
    yield "up --once, nothing new", weir("up", path, "--data", directory / "data", *options)


# Each case, with its small size and what that counts.
CASES: dict[str, tuple[Callable[[Path, int], Times], int, str]] = {
    "backups": (backups, 100, "streams"),
    "import": (imports, 100, "streams"),
    "migration": (migration, 5, "streams"),
    "inspection": (inspection, 100, "streams"),
    "reconciliation": (reconciliation, 100, "resources"),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", choices=list(CASES), help="default: all")
    names = parser.parse_args().cases or list(CASES)
    clean_up_on_sigterm()
    print("| Command | Small input | Time | Time for ten times the input | Ratio |\n|---|---|--:|--:|--:|")
    for name in names:
        case, count, unit = CASES[name]
        rows: dict[str, list[float]] = defaultdict(list)
        for size in (count, count * GROWTH):
            with tempfile.TemporaryDirectory() as directory:
                for row, seconds in case(Path(directory), size):
                    rows[row].append(seconds)
        for row, (small, large) in rows.items():
            print(f"| {row} | {count} {unit} | {small:.2f} s | {large:.2f} s | {large / small:.1f} |", flush=True)


if __name__ == "__main__":
    main()
