"""Keys and headers of other systems never act as subjects or as NATS headers, and they survive the round trip."""

import json
from base64 import b64encode

import pytest

from rig.flow import collect
from rig.place import Record
from rig.setup import Rig

ODD_VALUES = {"Lines": b"one\r\nNats-Rollup: all\r\n\r\n", "Binary": b"\x00\xff\xfe", "Padded": b" x ", "Lookalike": b"=?binary?B?eA==?="}
RESERVED = {
    "Nats-Msg-Id": b"same",
    "Nats-Rollup": b"all",
    "nats-expected-stream": b"other",
    "KV-Operation": b"PURGE",
    "Weir-Origin": b"forged",
}


@pytest.mark.parametrize("system", ["kafka", "redis", "rabbitmq", "jms"])
def test_header_values(rig: Rig, system: str) -> None:
    first, stream, second = rig.place(system), rig.stream(allow_rollup_hdrs=True), rig.place(system)
    # A JMS string property cannot hold arbitrary bytes.
    values = {name: value for name, value in ODD_VALUES.items() if (system, name) != ("jms", "Binary")}
    first.write([Record(b"\r\nPUB x 0\r\n\r\n\xff", values)] * 2)
    rig.bridge(first.source(), stream.sink(), name="in-" + rig.name)
    for record in collect(stream, 2):
        assert record.header("Nats-Rollup") is None
        assert {name: record.header(name) for name in values} == {
            name: b"=?binary?B?%s?=" % b64encode(value) for name, value in values.items()
        }
    rig.bridge(stream.source(), second.sink())
    for record in collect(second, 2):
        assert record.payload == b"\r\nPUB x 0\r\n\r\n\xff"
        assert {name: record.header(name) for name in values} == values


@pytest.mark.parametrize("direction", ["kafka-in", "redis-in", "rabbitmq-in", "http-in"])
def test_header_names(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, allow_rollup_hdrs=True)
    invalid = {} if direction == "http-in" else {"a: b\r\nc": b"1"}
    rig.connect(flow)
    flow.source.write([Record(b"x", RESERVED | invalid)] * 3)
    for record in collect(flow.sink, 3):
        for name, value in RESERVED.items():
            assert record.header(f"Foreign-{name}") == value and record.header(name) != value
        assert record.header("a%3A%20b%0D%0Ac") == invalid.get("a: b\r\nc")
        assert record.header("Authorization") is None
    assert flow.stream.info()["state"]["messages"] == 3


def test_kafka_keys(rig: Rig) -> None:
    tokens = {
        b"*": b"%2A",
        b">": b"%3E",
        b"a.b": b"a%2Eb",
        b"a b\r\n": b"a%20b%0D%0A",
        b"\x00\xff": b"%00%FF",
        b"%2A": b"%252A",
        "é".encode(): "é".encode(),
    }
    first, stream, second = rig.place("kafka"), rig.stream(), rig.place("kafka")
    first.write([Record(key, key=key) for key in tokens])
    rig.bridge(first.source(), stream.sink(subject=f"{stream.name}.{{key}}"), name="in-" + rig.name)
    assert {record.payload: record.key for record in collect(stream, len(tokens))} == tokens
    rig.bridge(stream.source(), second.sink())
    assert {record.payload: record.key for record in collect(second, len(tokens))} == {key: key for key in tokens}


def test_redis_entry_without_payload_field(rig: Rig) -> None:
    flow = rig.flow("redis-in")
    flow.source.write([Record(None, {"sensor": b'a"b', "value": b"21"})])
    rig.connect(flow)
    assert json.loads(collect(flow.sink, 1)[0].payload or b"") == {"sensor": 'a"b', "value": "21"}


def test_header_rules(rig: Rig) -> None:
    flow = rig.flow("redis-in")
    flow.source.write([Record(b"x", {"App-Keep": b"1", "App-Secret": b"2", "App-Old": b"3", "Other": b"4"})])
    rules = {"include": ["app-*"], "exclude": ["app-secret"], "rename": {"App-Old": "App-New"}, "set": {"From": "redis {subject}"}}
    rig.connect(flow, headers=rules)
    headers = {name: value for name, value in collect(flow.sink, 1)[0].headers.items() if not name.startswith(("Nats-", "Weir-"))}
    assert headers == {"App-Keep": b"1", "App-New": b"3", "From": f"redis {flow.source.name}".encode()}
