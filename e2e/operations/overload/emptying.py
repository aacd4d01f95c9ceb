"""A new connection empties the broker. The steps that free the least come first, so that each meets a broker that is still full."""

import json

from weirkit import Message, until

import storing
from protocols import NatsClient
from situation import Situation
from storing import BUCKET

# The step, and the key, value and headers that it writes.
KEY_WRITES: list[tuple[str, str, bytes, dict[str, str]]] = [
    ("overwrite a key", "overwritten", b"n" * len(storing.VALUE), {}),
    ("delete a key", "deleted", b"", {"KV-Operation": "DEL"}),
    ("purge a key", "purged", b"", {"KV-Operation": "PURGE", "Nats-Rollup": "sub"}),
    ("shorten a value", "shortened", b"n", {}),
]


def consume(client: NatsClient, consumer: str) -> None:
    def pull() -> Message | None:
        client.publish(f"$JS.API.CONSUMER.MSG.NEXT.{BUCKET}.{consumer}", b"1", inbox)
        answer = client.receive(sid)
        return None if answer.headers.startswith(b"NATS/1.0 503") else answer

    sid, inbox = client.inbox()
    # In a cluster, the answer that a consumer exists can overtake its leader's subscription.
    message = until("the consumer responds", pull)
    assert message.reply, f"the pull got {message.headers!r}"
    client.request(message.reply, b"+ACK")
    until("the acknowledgement counts", lambda: client.call(f"$JS.API.CONSUMER.INFO.{BUCKET}.{consumer}")["num_ack_pending"] == 0)


def write_key(client: NatsClient, key: str, value: bytes, headers: dict[str, str]) -> None:
    subject = storing.subject(BUCKET, key)
    answer = client.request(subject, value, headers.items())
    assert answer.payload, answer.headers
    ack = json.loads(answer.payload)
    assert "error" not in ack, ack["error"]
    latest = client.call(f"$JS.API.STREAM.MSG.GET.{BUCKET}", {"last_by_subj": subject})
    assert latest["message"]["seq"] == ack["seq"], "the key still has its old value"


def stream_names(client: NatsClient) -> list[str]:
    """Without the streams in which the broker keeps MQTT sessions."""
    return [name for name in client.call("$JS.API.STREAM.NAMES")["streams"] or [] if not name.startswith("$MQTT")]


def accepts_new_data(client: NatsClient) -> bool:
    storing.create(client, "AFTERWARDS", 1)
    return bool(client.call(storing.subject("AFTERWARDS", "new"), storing.VALUE))


def empty(situation: Situation) -> None:
    with situation.step("look as the system account"):
        situation.home.as_user("sys").requester().call("$SYS.REQ.SERVER.PING")
    client = situation.home.requester(situation.protocol)
    streams = stream_names(client)
    with situation.step("look"):
        client.call("$JS.API.INFO")
        for stream in streams:
            storing.info(client, stream)
    with situation.step("consume and acknowledge"):
        consume(client, storing.DURABLE)
    with situation.step("consume with a new consumer"):
        storing.create_consumer(client, BUCKET, "new")
        consume(client, "new")
    for name, key, value, headers in KEY_WRITES:
        with situation.step(name):
            write_key(client, key, value, headers)
    # A purge makes room for a deletion and the reverse, so the seed decides which comes first.
    others = [stream for stream in streams if stream != BUCKET]
    deleted_first = others if situation.scenario.seed % 2 == 0 else []
    for stream in deleted_first:
        with situation.step(f"delete {stream}"):
            client.call(f"$JS.API.STREAM.DELETE.{stream}")
    with situation.step("purge the bucket"):
        client.call(f"$JS.API.STREAM.PURGE.{BUCKET}")
        assert storing.info(client, BUCKET)["state"]["messages"] == 0, "messages remain"
    for stream in sorted(set(streams) - set(deleted_first)):
        with situation.step(f"purge and delete {stream}"):
            client.call(f"$JS.API.STREAM.PURGE.{stream}")
            client.call(f"$JS.API.STREAM.DELETE.{stream}")
    until("no stream remains", lambda: not stream_names(client))
    until("the broker accepts new data", lambda: accepts_new_data(client), (AssertionError,))
