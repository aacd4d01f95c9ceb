"""The streams of a scenario, and how to fill them."""

import json
from collections.abc import Iterable
from typing import Any

from weirkit import until

from protocols import NatsClient

HOME_BROKER = "home0"
BUCKET, DURABLE = "BUCKET", "worker"
# The settings of a KV bucket. Its subjects are not below $KV, which does not cross from one JetStream domain into another.
BUCKET_SETTINGS = {"max_msgs_per_subject": 1, "discard": "new", "allow_rollup_hdrs": True, "deny_delete": True, "allow_direct": True}
# These exist before the overload begins.
KEYS = ("bystander", "overwritten", "shortened", "deleted", "purged")
VALUE = bytes(1024)
# Long keys reach the memory limit with few operations.
LONG_KEY_BYTES = 3000
WINDOW_BYTES, WINDOW_MESSAGES = 2 << 20, 1000
POLL_SECONDS = 2
POLL_FAILURES = (TimeoutError, AssertionError)


def subject(stream: str, key: str) -> str:
    return f"store.{stream}.{key}"


def info(client: NatsClient, stream: str) -> Any:
    return client.call(f"$JS.API.STREAM.INFO.{stream}")


def create(client: NatsClient, name: str, replicas: int, **settings: object) -> None:
    """Creates a stream that the home broker leads."""
    config = {"name": name, "num_replicas": replicas, **settings}
    if "mirror" not in settings:
        config["subjects"] = [subject(name, ">")]
    if tag := {1: "home", 2: "pair"}.get(replicas):
        config["placement"] = {"tags": [tag]}
    client.call(f"$JS.API.STREAM.CREATE.{name}", config)

    def is_led_at_home() -> bool:
        if poll(client, f"$JS.API.STREAM.INFO.{name}").get("cluster", {}).get("leader") == HOME_BROKER:
            return True
        poll(client, f"$JS.API.STREAM.LEADER.STEPDOWN.{name}", {"placement": {"preferred": HOME_BROKER}})
        return False

    if replicas > 1:
        until(f"{HOME_BROKER} leads {name}", is_led_at_home, POLL_FAILURES, pause=0.2)


def poll(client: NatsClient, target: str, body: object = None) -> Any:
    """A request within a wait for a leader. During an election it may never be answered."""
    usual, client.timeout = client.timeout, POLL_SECONDS
    try:
        return client.call(target, body)
    finally:
        client.timeout = usual


def await_stored(client: NatsClient, target: str) -> None:
    """Waits until a stream has a leader, and its subject is known at the client's broker."""
    until(f"{target} is stored", lambda: poll(client, target, VALUE), POLL_FAILURES)


def create_consumer(client: NatsClient, stream: str, name: str) -> None:
    config = {"durable_name": name, "ack_policy": "explicit"}
    client.call(f"$JS.API.CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})


def long_keys(total_bytes: int) -> Iterable[str]:
    return (subject(BUCKET, f"{number:0{LONG_KEY_BYTES}}") for number in range(total_bytes // LONG_KEY_BYTES))


def fill(client: NatsClient, subjects: Iterable[str], payload: bytes) -> tuple[int, str]:
    """Publishes to each subject until one is refused. Returns how many messages were stored, and the refusal if there was one."""
    sid, inbox = client.inbox()
    stored, refusal = 0, ""
    remaining = iter(subjects)
    while not refusal:
        window = []
        for target in remaining:
            window.append(f"PUB {target} {inbox} {len(payload)}\r\n".encode() + payload + b"\r\n")
            if len(window) >= min(WINDOW_MESSAGES, WINDOW_BYTES // len(window[0])):
                break
        if not window:
            break
        client.send(b"".join(window))
        for _ in window:
            answer = client.receive(sid)
            if error := json.loads(answer.payload).get("error") if answer.payload else answer.headers:
                refusal = str(error)
            else:
                stored += 1
    client.unsubscribe(sid)
    return stored, refusal
