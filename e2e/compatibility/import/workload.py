"""A seeded random workload on JetStream, and everything that a server then serves."""

import base64
import json
import random
from collections.abc import Callable
from typing import Any

from weirkit import Client, until

HOUR_NS = 3600 * 10**9
# Each stream's settings. Its subjects are NAME.0 to NAME.9.
STREAMS: dict[str, dict[str, Any]] = {
    "PLAIN": {},
    "COUNT": {"max_msgs": 25},
    "BYTES": {"max_bytes": 120_000},
    "BUCKET": {"max_msgs_per_subject": 2, "allow_rollup_hdrs": True, "discard": "new"},
    "PACKED": {"compression": "s2", "max_bytes": 400_000, "max_msgs_per_subject": 12},
    "QUEUE": {"retention": "workqueue"},
    "INTEREST": {"retention": "interest"},
    "LATE": {"first_seq": 1000},
}
# The origin of these is ORIGIN, whose messages are never removed. SOURCED removes its copies, and with them their positions.
COPIES: dict[str, dict[str, Any]] = {
    "MIRROR": {"mirror": {"name": "ORIGIN"}},
    "SOURCED": {"sources": [{"name": "ORIGIN", "filter_subject": "ORIGIN.0"}, {"name": "ORIGIN", "filter_subject": "ORIGIN.1"}], "max_msgs": 1},
}
SIZES = (0, 10, 100, 100, 1000, 9000, 30_000)
Dump = dict[str, dict[str, Any]]


def publish(client: Client, subject: str, payload: bytes, *headers: tuple[str, object]) -> Any:
    """The acknowledgement, which may be an error."""
    sid, inbox = client.inbox()
    client.publish(subject, payload, inbox, headers)
    response = client.receive(sid)
    client.unsubscribe(sid)
    return json.loads(response.payload or b'{"error": "no responders"}')


def attempt(client: Client, subject: str, body: object = None) -> Any:
    """A request that may be refused."""
    return json.loads(client.request(subject, b"" if body is None else json.dumps(body).encode()).payload)


def fetch(client: Client, stream: str, consumer: str, count: int) -> list[str]:
    """The reply subjects of up to this many messages."""
    sid, inbox = client.inbox()
    client.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", json.dumps({"batch": count, "no_wait": True}).encode(), inbox)
    replies: list[str] = []
    while len(replies) < count and (reply := client.receive(sid).reply):
        replies.append(reply)
    client.unsubscribe(sid)
    return replies


def create_stream(client: Client, config: dict[str, Any]) -> None:
    """Waits until a new nats-server cluster has the peers for the stream, and then until the client's server has a route to its leader."""
    name = config["name"]
    until(f"{name} is created", lambda: client.call(f"$JS.API.STREAM.CREATE.{name}", config), (AssertionError, TimeoutError))

    def has_responder(subject: str) -> bool:
        return "expected stream" in str(publish(client, subject, b"", ("Nats-Expected-Stream", f"not-{name}"))["error"])

    subjects = config.get("subjects", [] if "mirror" in config or "sources" in config else [name])
    until(f"{name} receives messages", lambda: all(has_responder(subject.replace("*", "0")) for subject in subjects), (TimeoutError,))


class Workload:
    def __init__(self, seed: int, replicas: int) -> None:
        self.random, self.replicas = random.Random(seed), replicas
        self.unacknowledged: list[tuple[str, str]] = []
        self.has_origin = False

    def config(self, name: str) -> dict[str, Any]:
        own = COPIES.get(name) or {"subjects": [f"{name}.*"], **STREAMS.get(name, {})}
        return {"name": name, "num_replicas": 1 if name == "LATE" else self.replicas, **own}

    def create(self, client: Client) -> None:
        for name in STREAMS:
            create_stream(client, self.config(name))
        # nats-server 2.10 empties a stream at a restart while it has the message at its `first_seq`.
        client.call("$JS.API.STREAM.MSG.DELETE.LATE", {"seq": client.call("LATE.0", b"first")["seq"]})
        for name in STREAMS:
            for consumer, settings in self.consumers(name).items():
                config = {"durable_name": consumer, "ack_policy": "explicit", "ack_wait": HOUR_NS, **settings}
                client.call(f"$JS.API.CONSUMER.CREATE.{name}.{consumer}", {"stream_name": name, "config": config})

    def create_copies(self, client: Client) -> None:
        for name in ["ORIGIN", *COPIES]:
            create_stream(client, self.config(name))
        # On nats-server, a source that connects after another has stored a message skips the older ones.
        until("both sources are connected", lambda: all(it["active"] >= 0 for it in client.call("$JS.API.STREAM.INFO.SOURCED")["sources"]))
        self.has_origin = True

    @staticmethod
    def consumers(stream: str) -> dict[str, dict[str, Any]]:
        if stream == "PLAIN":
            return {"each": {}, "all": {"ack_policy": "all"}, "single": {"num_replicas": 1, "filter_subject": "PLAIN.3"}}
        return {"each": {}} if stream in ("QUEUE", "INTEREST", "LATE") else {}

    def run(self, client: Client, steps: int, streams: tuple[str, ...] = tuple(STREAMS)) -> None:
        actions = [self.write, self.write_origin, self.delete, self.purge, self.consume, self.settle]
        for _ in range(steps):
            self.random.choices(actions, [60, 4, 6, 1, 8, 20])[0](client, self.random.choice(streams))

    def write(self, client: Client, stream: str) -> None:
        size, kind = self.random.choice(SIZES), self.random.random()
        payload = self.random.randbytes(size) if kind < 0.5 else b"compressible " * (size // 13)
        headers = [("Nats-Msg-Id", str(self.random.getrandbits(64))), ("Kind", "ü")] if self.random.random() < 0.4 else []
        if stream == "BUCKET" and self.random.random() < 0.2:
            headers = [self.random.choice([("Nats-Rollup", "sub"), ("Nats-Expected-Last-Subject-Sequence", "0"), ("Nats-Expected-Last-Sequence", "1")])]
        response = publish(client, f"{stream}.{self.random.randrange(10)}", payload, *headers)
        assert "error" not in response or "Expected" in str(headers), response

    def write_origin(self, client: Client, _: str) -> None:
        if self.has_origin:
            assert "error" not in publish(client, f"ORIGIN.{self.random.randrange(3)}", b"copied")

    def sequence(self, client: Client, stream: str) -> int:
        state = client.call(f"$JS.API.STREAM.INFO.{stream}")["state"]
        return int(self.random.randint(min(state["first_seq"], state["last_seq"]), state["last_seq"]))

    def delete(self, client: Client, stream: str) -> None:
        if not self.consumers(stream):
            attempt(client, f"$JS.API.STREAM.MSG.DELETE.{stream}", {"seq": self.sequence(client, stream), "no_erase": self.random.random() < 0.7})

    def purge(self, client: Client, stream: str) -> None:
        if not self.consumers(stream):
            requests = [{}, {"filter": f"{stream}.{self.random.randrange(10)}"}, {"keep": 5}, {"seq": self.sequence(client, stream)}]
            client.call(f"$JS.API.STREAM.PURGE.{stream}", self.random.choice(requests))

    def consume(self, client: Client, stream: str) -> None:
        if consumers := list(self.consumers(stream)):
            consumer = self.random.choice(consumers)
            self.unacknowledged += [(stream, reply) for reply in fetch(client, stream, consumer, self.random.randint(1, 6))]

    def settle(self, client: Client, stream: str) -> None:
        if own := [entry for entry in self.unacknowledged if entry[0] == stream]:
            entry = self.random.choice(own)
            self.unacknowledged.remove(entry)
            client.request(entry[1], self.random.choice([b"+ACK", b"+ACK", b"+ACK", b"-NAK"]))


def messages(client: Client, stream: str) -> dict[int, tuple[str, str, bytes, bytes]]:
    """The subject, time, headers and payload, by sequence."""
    found, seq = {}, 1
    while "message" in (response := attempt(client, f"$JS.API.STREAM.MSG.GET.{stream}", {"seq": seq, "next_by_subj": ">"})):
        message = response["message"]
        found[message["seq"]] = (message["subject"], message["time"], *(base64.b64decode(message.get(part, "")) for part in ("hdrs", "data")))
        seq = message["seq"] + 1
    assert response["error"]["err_code"] == 10037, response
    return found  # type: ignore[return-value]


def consumers(client: Client, stream: str, replicas: int) -> dict[str, dict[str, Any]]:
    found = {}
    for name in client.call(f"$JS.API.CONSUMER.NAMES.{stream}")["consumers"] or []:
        if name.startswith(("JS_", "mirror-", "src-")):
            continue
        info = client.call(f"$JS.API.CONSUMER.INFO.{stream}.{name}")
        if info["config"].get("durable_name"):
            # When nats-server replays the log of an ack-all consumer, a replica can count an acknowledged message as redelivered for good.
            # Its total then depends on the leader. `drain` in imports.py compares the delivery count of each pending message.
            is_total_defined = replicas == 1 or info["config"]["ack_policy"] != "all"
            found[name] = {
                "deliveries": info["delivered"]["consumer_seq"],
                "unacknowledged": info["num_ack_pending"],
                "redelivered": info["num_redelivered"] if is_total_defined else None,
                "undelivered": info["num_pending"],
                "config": {key: info["config"].get(key) for key in ("ack_policy", "ack_wait", "filter_subject")},
            }
    return found


def dump(client: Client, includes: Callable[[str], bool] = bool) -> Dump:
    """Waits until every stream and consumer has a leader."""

    def read() -> Dump:
        found = {}
        for name in filter(includes, client.call("$JS.API.STREAM.NAMES")["streams"] or []):
            info = client.call(f"$JS.API.STREAM.INFO.{name}")
            settings = ("subjects", "retention", "max_msgs", "max_bytes", "max_msgs_per_subject", "compression", "storage", "num_replicas")
            found[name] = {
                "config": {key: info["config"].get(key) for key in settings},
                "last_seq": info["state"]["last_seq"],
                "messages": messages(client, name),
                "consumers": consumers(client, name, info["config"]["num_replicas"]),
            }
        return found

    return until("JetStream serves all streams", read, (AssertionError, TimeoutError), pause=0.2)


def wait_for_copies(client: Client) -> None:
    """The mirror and the sources have every message of ORIGIN exactly once."""

    def are_complete() -> bool:
        origin = messages(client, "ORIGIN")
        sourced = sum(message[0] != "ORIGIN.2" for message in origin.values())
        last_seq = client.call("$JS.API.STREAM.INFO.SOURCED")["state"]["last_seq"]
        assert last_seq == sourced, f"SOURCED has stored {last_seq} of {sourced} messages"
        return messages(client, "MIRROR") == origin

    until("the copies are complete", are_complete, (AssertionError, TimeoutError))


def differences(actual: Dump, expected: Dump) -> list[str]:
    found = [f"{name} is only on one side" for name in actual.keys() ^ expected.keys()]
    for name in actual.keys() & expected.keys():
        own, other = actual[name]["messages"], expected[name]["messages"]
        if differing := sorted(seq for seq in own.keys() | other.keys() if own.get(seq) != other.get(seq)):
            found.append(f"{name}: messages differ at {differing[:20]}; present: {[seq for seq in differing[:20] if seq in own]}")
        found += [f"{name}: {key} is {actual[name][key]}, not {value}" for key, value in expected[name].items() if key != "messages" and actual[name][key] != value]
    return found
