"""Runs jobs as the Users of grants/shop.yaml, and observes their account as its unrestricted User.

Each language has one program in grants/. For each input line, a JSON object with `url`, `creds`, `prefix` and `job`, it opens a connection,
runs the job, and prints an Outcome as JSON. The first Permissions Violation ends a job, so that no client waits for its timeout.
A watch prints `watching` after its first entry. Watches and continuous consumers end at the value `last`.
"""

import asyncio
import base64
import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from threading import Timer
from typing import Any

import nats

from clients_rig import BUILD, DEADLINE_S

SOURCES = Path(__file__).resolve().parent / "grants"
PROGRAMS = {
    "go": [str(BUILD / "grant-jobs")],
    "python": [sys.executable, "-B", str(SOURCES / "jobs.py")],
    "javascript": ["node", str(BUILD / "javascript/grants/jobs.js")],
}


@dataclass
class Outcome:
    result: list[str]
    error: str
    violation: str


def private_prefix(creds: Path) -> str:
    """The `inbox-prefix` of the User's Secret. `weir up` writes no Secret, so it is taken from the JWT."""
    payload = creds.read_text().splitlines()[1].split(".")[1]
    allowed: list[str] = json.loads(base64.urlsafe_b64decode(payload + "=="))["nats"]["sub"]["allow"]
    [subject] = [subject for subject in allowed if subject.startswith("_INBOX_user.")]
    return subject.removesuffix(".>")


@dataclass
class Program:
    child: subprocess.Popen[str]
    url: str

    def run(self, creds: Path, prefix: str, job: list[str], on_watching: Callable[[], object]) -> Outcome:
        assert self.child.stdin and self.child.stdout
        watchdog = Timer(DEADLINE_S, self.child.kill)
        watchdog.start()
        try:
            print(json.dumps({"url": self.url, "creds": str(creds), "prefix": prefix, "job": job}), file=self.child.stdin, flush=True)
            while (line := self.child.stdout.readline()) == "watching\n":
                on_watching()
        finally:
            watchdog.cancel()
        assert line, f"{self.child.args!r} failed or hung in {job}"
        return Outcome(**json.loads(line))


@contextmanager
def program_in(language: str, url: str) -> Iterator[Program]:
    with subprocess.Popen(PROGRAMS[language], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        try:
            yield Program(child, url)
        finally:
            child.kill()


class Owner:
    """A connection of the unrestricted User."""

    def __init__(self, runner: asyncio.Runner, url: str, creds: Path) -> None:
        self.runner = runner
        self.nc = runner.run(nats.connect(url, user_credentials=str(creds)))

    def close(self) -> None:
        self.runner.run(self.nc.close())

    def request(self, subject: str, payload: str, headers: dict[str, str] | None = None) -> Any:
        reply = self.runner.run(self.nc.request(subject, payload.encode(), timeout=DEADLINE_S, headers=headers))
        body = json.loads(reply.data)
        assert "error" not in body, (subject, body)
        return body

    def api(self, subject: str, **body: object) -> Any:
        return self.request(f"$JS.API.{subject}", json.dumps(body) if body else "")

    def publish(self, subject: str, payload: str, headers: dict[str, str] | None = None) -> int:
        return int(self.request(subject, payload, headers)["seq"])

    def last_message(self, stream: str, subject: str) -> str:
        """Its payload, or the operation of a bucket's marker."""
        message = self.api(f"STREAM.MSG.GET.{stream}", last_by_subj=subject)["message"]
        headers = base64.b64decode(message.get("hdrs", "")).decode()
        _, _, marker = headers.partition("KV-Operation:")
        return marker.split()[0] if marker else base64.b64decode(message["data"]).decode()

    def is_idle(self, stream: str, consumer: str) -> bool:
        """Whether every message is settled, and no client is left."""
        info = self.api(f"CONSUMER.INFO.{stream}.{consumer}")
        return not any(info.get(field) for field in ("num_pending", "num_ack_pending", "num_waiting", "push_bound"))

    def state(self) -> dict[str, object]:
        """The configuration and position of every stream and durable consumer."""
        state: dict[str, object] = {}
        for stream in self.api("STREAM.LIST")["streams"]:
            name = stream["config"]["name"]
            state[name] = [stream["config"], *(stream["state"][field] for field in ("messages", "bytes", "first_seq", "last_seq"))]
            for consumer in self.api(f"CONSUMER.LIST.{name}")["consumers"]:
                if consumer["config"].get("durable_name"):
                    positions = [consumer[field]["consumer_seq"] for field in ("delivered", "ack_floor")]
                    state[f"{name}.{consumer['name']}"] = [consumer["config"], consumer["num_ack_pending"], *positions]
        return state
