"""Runs the workers of each client against three brokers that are killed in turn. README.md has the details."""

import contextlib
import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from weirkit import Client, Cluster, Process, Server, clean_up_on_sigterm, until

from journal import REACTIONS, Journal

PROGRAMS: dict[str, list[str | Path]] = {
    "go": [os.environ["GO_WORKERS"]],
    "python": [sys.executable, "-B", Path(__file__).absolute().with_name("workers.py")],
    "javascript": ["node", os.environ["JAVASCRIPT_WORKERS"]],
}
RETENTIONS = ("limits", "interest", "workqueue")
SEED = int(os.environ.get("WEIR_SEED", "1"))
WORKERS = 20
KEYS = 50
# Each wave has so many messages for each key, and one broker is killed during it.
STEPS = 6
WAVES = 6
ACK_WAIT_NS = 2_000_000_000
# A cluster that has no leader may drop a request.
PROBE_SECONDS = 2


class Run:
    """A cluster with the stream and its consumer, and the workers of one client."""

    def __init__(self, stack: contextlib.ExitStack, directory: Path, client: str, retention: str, metadata: dict[str, str]) -> None:
        self.cluster = stack.enter_context(Cluster(directory, os.environ["WEIR_SERVER"], "broker", [""] * 3))
        self.cluster.start()
        self.waves = 0
        stream = {"name": "ORDERS", "subjects": ["orders.>"], "num_replicas": 3, "retention": retention}
        self.eventually("STREAM.CREATE.ORDERS", stream)
        config = {"durable_name": "workers", "ack_policy": "explicit", "ack_wait": ACK_WAIT_NS, "metadata": metadata}
        self.eventually("CONSUMER.CREATE.ORDERS.workers", {"stream_name": "ORDERS", "config": config})
        urls = ",".join(server.url for server in self.cluster.servers)
        reactions = ",".join(name for name, share in REACTIONS.items() for _ in range(share))
        command = [*PROGRAMS[client], urls, str(WORKERS), str(SEED), reactions]
        self.workers = stack.enter_context(Process(directory / "journal.log", command))
        self.workers.start()

    def eventually(self, call: str, body: object = None) -> Any:
        """An API request to a cluster that may still be electing its leaders."""

        def ask() -> Any:
            client = Client(self.cluster.servers[0].port, PROBE_SECONDS)
            with client.socket:
                return client.call(f"$JS.API.{call}", body)

        return until(f"{call} succeeds", ask, (AssertionError, OSError))

    def leader(self) -> Server:
        """Waits until both followers are current, so that any broker may be killed."""

        def find() -> Server | None:
            group = self.eventually("STREAM.INFO.ORDERS")["cluster"]
            is_whole = [replica["current"] for replica in group.get("replicas", [])] == [True, True]
            return next((server for server in self.cluster.servers if is_whole and server.name == group.get("leader")), None)

        return until("the stream has three current replicas", find)

    def publish_wave(self) -> None:
        client = Client(self.leader().port)
        with client.socket:
            sid, inbox = client.inbox()
            for key in range(KEYS):
                for step in range(1, STEPS + 1):
                    client.publish(f"orders.{key}.step{step}", f"{key} {self.waves * STEPS + step}".encode(), inbox)
            for _ in range(KEYS * STEPS):
                answer = client.receive(sid)
                assert b'"seq"' in answer.payload and b'"error"' not in answer.payload, f"a publish failed: {answer}"
        self.waves += 1

    def journal(self) -> Journal:
        self.workers.check()
        return Journal(self.workers.log)

    def await_share(self, share: float) -> None:
        """Waits until the workers have acknowledged as many messages as the earlier waves and this share of the last one have."""
        count = int((self.waves - 1 + share) * KEYS * STEPS)
        until(f"{count} messages are acknowledged", lambda: len(self.journal().acknowledged) >= count, pause=0.1)

    def complete(self) -> Journal:
        def is_idle() -> bool:
            info = self.eventually("CONSUMER.INFO.ORDERS.workers")
            return bool(info["num_pending"] == info["num_ack_pending"] == 0)

        until("the consumer has nothing left", is_idle, pause=0.2)
        journal = self.journal()
        published = {(str(key), number + 1) for key in range(KEYS) for number in range(self.waves * STEPS)}
        assert journal.acknowledged == published, f"keys are incomplete: {sorted(journal.acknowledged ^ published)}"
        return journal


def ordered(stack: contextlib.ExitStack, directory: Path, client: str) -> str:
    retention = RETENTIONS[(SEED + list(PROGRAMS).index(client)) % len(RETENTIONS)]
    run = Run(stack, directory, client, retention, {"weir.dev/order-by": "2"})
    leaders_killed = 0
    for wave in range(WAVES):
        run.publish_wave()
        victim = run.cluster.servers[wave % 3]
        leaders_killed += victim is run.leader()
        run.await_share(0.2)
        victim.check()
        victim.kill()
        run.await_share(0.8)
        victim.start()
    journal = run.complete()
    assert not journal.violations, "\n".join(journal.violations)
    assert leaders_killed and set(journal.reactions) == set(REACTIONS) and len(journal.workers) == WORKERS, "the run exercised too little"
    kept = len(journal.acknowledged) if retention == "limits" else 0
    until(f"the stream has {kept} messages", lambda: run.eventually("STREAM.INFO.ORDERS")["state"]["messages"] == kept)
    return f"{retention}, {len(journal.acknowledged)} messages, {WAVES} kills ({leaders_killed} of the leader), {dict(journal.reactions)}"


def control(stack: contextlib.ExitStack, directory: Path, client: str) -> str:
    """Without `order-by`, the same check has to find both kinds of violation."""
    run = Run(stack, directory, client, "limits", {})
    run.publish_wave()
    violations = run.complete().violations
    for kind in ("predecessor", "successor"):
        assert any(kind in violation for violation in violations), f"no violation names a {kind}"
    return f"{len(violations)} violations, as expected"


def main(clients: list[str]) -> int:
    if unknown := set(clients) - set(PROGRAMS):
        sys.exit(f"unknown clients {sorted(unknown)}; choose from {list(PROGRAMS)}")
    clean_up_on_sigterm()
    failures = 0
    for scenario, client in [(control, clients[0]), *((ordered, client) for client in clients)]:
        directory = Path(tempfile.mkdtemp(prefix="weir-ordering-"))
        try:
            with contextlib.ExitStack() as stack:
                print(f"ok {scenario.__name__} {client}: {scenario(stack, directory, client)}", flush=True)
            shutil.rmtree(directory)
        except (AssertionError, OSError) as error:
            failures += 1
            print(f"FAILED {scenario.__name__} {client}: {error}\nThe journal and the logs are in {directory}", flush=True)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or list(PROGRAMS)))
