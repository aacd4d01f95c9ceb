"""Runs `weir up`, and the example program of each language in an account of its own."""

import asyncio
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import nats
import nats.errors
from nats.aio.msg import Msg

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "examples/clients"
BUILD = Path(os.environ["CLIENTS_BUILD"])
PORT = int(os.environ.get("CLIENTS_PORT", "8500"))
MONITOR_PORT = PORT + 4000
BROKERS = 3
DEADLINE_S = 90
POLL_S = 0.1
PROGRAMS = {
    "go": [str(BUILD / "bookshop")],
    "python": [sys.executable, "-B", str(EXAMPLES / "python/bookshop.py")],
    "javascript": ["node", str(BUILD / "javascript/bookshop.js")],
}


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(POLL_S)


class Process:
    """A process whose output goes to a file."""

    def __init__(self, log: Path, command: list[str], variables: dict[str, str]) -> None:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("NATS_")}
        self.log = log
        with log.open("wb") as file:
            self.child = subprocess.Popen(command, env=inherited | variables, stdin=subprocess.DEVNULL, stdout=file, stderr=file)

    def output(self) -> str:
        return self.log.read_text()

    def prints(self, text: str) -> None:
        until(f"{self.log} has {text!r}", lambda: text in self.output() or self.child.poll() is not None)
        assert text in self.output()

    def succeeds(self) -> str:
        assert self.child.wait(DEADLINE_S) == 0, self.output()
        return self.output()

    def fails(self) -> str:
        assert self.child.wait(DEADLINE_S) > 0, self.output()
        return self.output()

    def stops_cleanly(self) -> None:
        self.child.terminate()
        self.succeeds()


class Processes:
    """Starts processes, and ends those that are left."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.started: list[Process] = []

    def start(self, command: list[str], **variables: str) -> Process:
        self.started.append(Process(self.directory / f"{len(self.started)}.log", command, variables))
        return self.started[-1]

    def end(self) -> None:
        for process in reversed(self.started):
            process.child.terminate()
            try:
                process.child.wait(DEADLINE_S)
            except subprocess.TimeoutExpired:
                process.child.kill()
            print(process.child.args, process.output(), sep="\n")


@contextmanager
def processes_in(directory: Path) -> Iterator[Processes]:
    processes = Processes(directory)
    try:
        yield processes
    finally:
        processes.end()


class Cluster:
    """Three brokers, with bookshop.yaml in one namespace for each language."""

    def __init__(self, processes: Processes) -> None:
        self.data = processes.directory / "data"
        self.manifest = processes.directory / "bookshop.yaml"
        example = (EXAMPLES / "bookshop.yaml").read_text()
        self.manifest.write_text("---\n".join(example.replace("metadata: {", f"metadata: {{namespace: {name}, ") for name in PROGRAMS))
        self.up = processes.start([os.environ["WEIR"], "up", str(self.manifest), f"--data={self.data}", f"--port={PORT}", "--no-console"])
        self.up.prints("weir is up")

    def broker_pid(self, index: int) -> int:
        lists = Path(f"/proc/{self.up.child.pid}/task").glob("*/children")
        children = [int(pid) for file in lists for pid in file.read_text().split()]
        [pid] = [pid for pid in children if f"/weir-{index}/" in Path(f"/proc/{pid}/cmdline").read_text()]
        return pid

    def is_healthy(self) -> bool:
        return all(monitor(index, "healthz") for index in range(BROKERS))

    def has_client(self, creds: Path, brokers: Iterable[int] = range(BROKERS)) -> bool:
        """Whether an example program is logged in with the JWT that the file has now."""
        pages = [monitor(index, "connz?auth=true") or {"connections": []} for index in brokers]
        clients = [client for page in pages for client in page["connections"] if client.get("name") == "bookshop"]
        # A client that is being refused or closed is listed without its JWT.
        return any("jwt" in client and client["jwt"] in creds.read_text() for client in clients)


def monitor(index: int, page: str) -> Any:
    """A broker's monitoring page, or None while it is down or reports an error."""
    try:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{MONITOR_PORT + index}/{page}", timeout=DEADLINE_S) as response:
            return json.load(response)
    except OSError:
        return None


class Shop:
    """The program of one language, and a client that observes its account."""

    def __init__(self, language: str, cluster: Cluster, processes: Processes) -> None:
        self.language = language
        self.processes = processes
        self.url = f"nats://127.0.0.1:{PORT}"
        self.creds = cluster.data / f"keys/users/{language}/backend.creds"

    def start(self, *arguments: str | Path, **variables: str) -> Process:
        variables = {"NATS_URL": self.url, "NATS_CREDS": str(self.creds)} | variables
        return self.processes.start([*PROGRAMS[self.language], *map(str, arguments)], **variables)

    def run(self, *arguments: str | Path) -> str:
        return self.start(*arguments).succeeds()

    def has_other_creds(self, old: str) -> bool:
        return self.creds.read_text() != old

    def request(self, subject: str, payload: bytes = b"") -> Msg | None:
        return request(subject, payload, servers=self.url, user_credentials=str(self.creds))

    def api(self, subject: str, body: object = None) -> Any:
        reply = self.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"")
        assert reply, subject
        return json.loads(reply.data)

    def messages(self, stream: str) -> int:
        return int(self.api(f"STREAM.INFO.{stream}")["state"]["messages"])


def request(subject: str, payload: bytes, **options: Any) -> Msg | None:
    """The reply, or None if nobody listens."""

    async def ask() -> Msg | None:
        async with await nats.connect(allow_reconnect=False, connect_timeout=DEADLINE_S, **options) as nc:
            try:
                return await nc.request(subject, payload, timeout=DEADLINE_S)
            except nats.errors.NoRespondersError:
                return None

    return asyncio.run(ask())
