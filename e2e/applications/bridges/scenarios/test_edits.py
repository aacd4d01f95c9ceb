"""A Bridge whose spec is edited after it has moved messages."""

import pytest
from weirkit import until

from rig.bridge import Bridge
from rig.flow import Flow
from rig.place import Spec
from rig.setup import DIRECTIONS, EXACTLY_ONCE, Rig

# The name of a source stream is immutable, and an endpoint has no place to change.
EDITABLE_SOURCES = ["kafka-in", "redis-in", "rabbitmq-in", "jms-in"]


def edit(bridge: Bridge, **fields: Spec) -> None:
    bridge.stop()
    bridge.spec |= fields
    bridge.start()


def drained(rig: Rig, flow: Flow) -> Bridge:
    bridge = rig.connect(flow)
    flow.finish(exactly_once=False)
    until("all is acknowledged", lambda: (it := bridge.status())["delivered"] == flow.sent and not it.get("lag"))
    return bridge


@pytest.mark.parametrize("direction", EDITABLE_SOURCES)
def test_other_source(rig: Rig, direction: str) -> None:
    """The new source's backlog is older and shorter than what was read of the first."""
    first = rig.flow(direction)
    second = Flow(rig.place(direction), first.sink, sent=1000)
    second.send(50)
    bridge = drained(rig, first)
    edit(bridge, source=second.source.source())
    second.finish(exactly_once=direction in EXACTLY_ONCE)


@pytest.mark.parametrize("direction", [it for it in DIRECTIONS if it != "http-in"])
def test_other_sink(rig: Rig, direction: str) -> None:
    first = rig.flow(direction)
    bridge = drained(rig, first)
    second = Flow(first.source, rig.stream() if first.sink is first.stream else rig.place(direction), sent=first.sent)
    edit(bridge, sink=second.sink.sink())
    second.finish(exactly_once=direction in EXACTLY_ONCE)
    assert not first.receive()


def test_added_topic(rig: Rig) -> None:
    first = rig.flow("kafka-in")
    bridge = drained(rig, first)
    second = Flow(rig.place("kafka-in"), first.sink, sent=1000)
    edit(bridge, source=first.source.source(topics=[first.source.name, second.source.name]))
    second.finish()
    first.finish()


def test_other_kafka_group(rig: Rig) -> None:
    flow = rig.flow("kafka-in")
    edit(drained(rig, flow), source=flow.source.source(group=f"other-{rig.name}"))
    flow.finish()


def test_other_subjects(rig: Rig) -> None:
    flow = rig.flow("redis-out")
    bridge = drained(rig, flow)
    for key in (2, 1):
        edit(bridge, source=flow.source.source(subjects=[f"{flow.source.name}.k{key}"]))
        bridge.reaches("Running")
        first = flow.sent
        flow.send(32)
        flow.expected -= set(range(first, flow.sent)) - {first + key}
        flow.finish(count=0)
