"""A message that cannot be delivered blocks the bridge or becomes a dead letter. It is never skipped."""

from collections.abc import Callable
from dataclasses import dataclass

import pytest
from weirkit import until

from rig.flow import Flow, collect
from rig.kafka import Kafka
from rig.place import Record, Spec
from rig.setup import SYSTEMS, Rig


@dataclass
class Case:
    flow: Flow
    sink: Spec
    bad: Record
    reason: str
    # The Target header of the deliverable messages.
    target: str = "in"

    def write(self) -> None:
        """All on one key, and so in one partition."""
        good = [Record(payload, {"Target": self.target.encode()}, b"k") for payload in [b"before", b"after"]]
        self.flow.source.write([good[0], Record(self.bad.payload, self.bad.headers | {"Trace": b"1"}, b"k"), good[1]])


def too_large(rig: Rig, system: str) -> Case:
    flow = rig.flow(f"{system}-in", max_msg_size=4096)
    return Case(flow, flow.sink.sink(), Record(b"x" * 5000), "too_large")


def unmappable(rig: Rig, system: str) -> Case:
    flow = rig.flow(f"{system}-in")
    return Case(flow, flow.sink.sink(subject=f"{flow.sink.name}.{{header.Target}}"), Record(b"bad"), "unmappable")


def too_large_out(rig: Rig, system: str) -> Case:
    flow = Flow(rig.stream(), rig.own(rig.far.get(Kafka).place({"max.message.bytes": "4096"})))
    return Case(flow, flow.sink.sink(), Record(b"x" * 5000), "too_large")


def unroutable(rig: Rig, system: str) -> Case:
    flow = rig.flow(f"{system}-out")
    sink = flow.sink.sink(**{"topic" if system == "kafka" else "routingKey": "{header.Target}"})
    return Case(flow, sink, Record(b"bad", {"Target": b"missing"}), "refused", flow.sink.name)


def not_text(rig: Rig, system: str) -> Case:
    flow = rig.flow("jms-out")
    return Case(flow, flow.sink.sink(messageType="text"), Record(b"\xff"), "unmappable")


Prepare = Callable[[Rig, str], Case]
CASES = [(prepare, system) for system in SYSTEMS for prepare in [too_large, unmappable]]
CASES += [(too_large_out, "kafka"), (unroutable, "kafka"), (unroutable, "rabbitmq"), (not_text, "jms")]


@pytest.mark.parametrize(("prepare", "system"), CASES)
def test_dead_letter(rig: Rig, prepare: Prepare, system: str) -> None:
    case, dead = prepare(rig, system), rig.stream()
    case.write()
    bridge = rig.bridge(case.flow.source.source(), case.sink, deadLetter=dead.dead_letter())
    [letter] = collect(dead, 1)
    assert (letter.payload, letter.header("Trace")) == (case.bad.payload, b"1")
    assert letter.header("Weir-Dead-Letter-Reason") == case.reason.encode()
    assert letter.header("Weir-Dead-Letter-Bridge") == f"default_{rig.name}".encode()
    assert letter.header("Weir-Dead-Letter-Detail")
    if case.flow.source is case.flow.stream:
        assert (letter.header("Weir-Dead-Letter-Stream"), letter.header("Weir-Dead-Letter-Sequence")) == (
            case.flow.stream.name.encode(),
            b"2",
        )
    until("the bridge counts all three", lambda: (bridge.status()["delivered"], bridge.status()["deadLetters"]) == (2, 1))
    payloads = [record.payload for record in collect(case.flow.sink, 2)]
    assert payloads == [b"before", b"after"] if system in ["kafka", "redis"] else set(payloads) == {b"before", b"after"}


@pytest.mark.parametrize(("prepare", "system"), CASES)
def test_blocked(rig: Rig, prepare: Prepare, system: str) -> None:
    """The message is still there after restarts, and a dead-letter stream that is added later gets it."""
    case, dead = prepare(rig, system), rig.stream()
    case.write()
    bridge = rig.bridge(case.flow.source.source(), case.sink)
    for end in [bridge.kill, bridge.stop]:
        assert bridge.fails_with("Blocked", "MessageRefused")
        assert bridge.metric("up") == 0
        end()
        if end == bridge.stop:
            bridge.spec["deadLetter"] = dead.dead_letter()
        bridge.start()
    assert collect(dead, 1)[0].payload == case.bad.payload
    payloads: list[bytes | None] = []

    def both_arrived() -> bool:
        payloads.extend(record.payload for record in case.flow.sink.read())
        return set(payloads) == {b"before", b"after"}

    until("the other messages have arrived", both_arrived)
    if system in ["kafka", "redis"]:
        assert payloads == [b"before", b"after"]


@pytest.mark.parametrize("system", ["kafka", "redis"])
def test_raised_limit_unblocks(rig: Rig, system: str) -> None:
    case = too_large(rig, system)
    case.write()
    bridge = rig.bridge(case.flow.source.source(), case.sink)
    bridge.fails_with("Blocked", "MessageRefused")
    case.flow.stream.update(max_msg_size=-1)
    assert [record.payload for record in collect(case.flow.sink, 3)] == [b"before", case.bad.payload, b"after"]
    bridge.reaches("Running")


@pytest.mark.parametrize("direction", ["kafka-in", "redis-in"])
def test_full_stream_is_no_refusal(rig: Rig, direction: str) -> None:
    flow, dead = rig.flow(direction, max_msgs=150, discard="new"), rig.stream()
    bridge = rig.connect(flow, deadLetter=dead.dead_letter())
    flow.send(500)
    bridge.fails_with("Retrying", "SinkUnavailable")
    flow.stream.update(max_msgs=-1)
    flow.finish()
    assert not dead.read()


def test_dead_letter_above_max_payload_is_split(rig: Rig) -> None:
    flow, dead = rig.flow("redis-in"), rig.stream()
    payload = bytes(range(251)) * 12_000
    flow.source.write([Record(payload)])
    rig.connect(flow, deadLetter=dead.dead_letter())
    flow.finish()
    parts = collect(dead, 3)
    assert [part.header("Weir-Dead-Letter-Part") for part in parts] == [b"%d/%d" % (it + 1, len(parts)) for it in range(len(parts))]
    assert b"".join(part.payload or b"" for part in parts) == payload


def test_full_dead_letter_stream(rig: Rig) -> None:
    case, dead = unmappable(rig, "redis"), rig.stream(max_msgs=1, discard="new")
    dead.write([Record(b"older")])
    case.write()
    bridge = rig.bridge(case.flow.source.source(), case.sink, deadLetter=dead.dead_letter())
    bridge.fails_with("Retrying", "DeadLetterUnavailable")
    dead.update(max_msgs=-1)
    assert [record.payload for record in collect(dead, 2)] == [b"older", b"bad"]
    assert [record.payload for record in collect(case.flow.sink, 2)] == [b"before", b"after"]
