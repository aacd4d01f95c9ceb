"""Where a bridge starts, and what it does when its position no longer exists."""

import time
from datetime import UTC, datetime

import pytest
from weirkit import until

from rig.setup import EXACTLY_ONCE, Rig

REPLAYING = ["kafka-in", "redis-in", "redis-out"]


@pytest.mark.parametrize("start", ["earliest", "latest", "time"])
@pytest.mark.parametrize("direction", REPLAYING)
def test_start(rig: Rig, direction: str, start: str) -> None:
    flow = rig.flow(direction)
    flow.send(100)
    # Kafka and Redis keep whole milliseconds.
    time.sleep(0.01)
    between = datetime.now(UTC).isoformat()
    time.sleep(0.01)
    flow.send(100)
    flow.expected -= set(range({"earliest": 0, "time": 100, "latest": 200}[start]))
    bridge = rig.connect(flow, start={"time": between} if start == "time" else {"position": start})
    # The first start fixes the position, even if nothing has moved.
    bridge.kill()
    flow.send(100)
    bridge.start()
    flow.finish()


def test_start_at_sequence(rig: Rig) -> None:
    flow = rig.flow("redis-out")
    flow.send(100)
    flow.expected -= set(range(41))
    rig.connect(flow, start={"sequence": 42})
    flow.finish()


def test_subject_filters(rig: Rig) -> None:
    flow = rig.flow("redis-out")
    rig.bridge(flow.source.source(subjects=[f"{flow.source.name}.k{key}" for key in (1, 2)]), flow.sink.sink())
    flow.send(35)
    flow.expected = {1, 2, 33, 34}
    flow.finish(count=0)


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_pause_keeps_the_position(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction)
    bridge = rig.connect(flow)
    flow.finish()
    status = until(
        "the status has caught up", lambda: it if (it := bridge.status()).get("lag") == 0 and it["delivered"] == flow.sent else None
    )
    assert flow.source.name in status["position"]
    assert bridge.metric("messages_total") == flow.sent
    bridge.stop()
    flow.send(100)
    bridge.spec["paused"] = True
    bridge.start()
    bridge.reaches("Paused")
    bridge.stop()
    assert not flow.receive()
    bridge.spec["paused"] = False
    bridge.start()
    flow.finish()


@pytest.mark.parametrize("state", ["running", "stopped"])
@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_recreated_source(rig: Rig, direction: str, state: str) -> None:
    """The new source is first shorter than the old position, then longer. `start: latest` must not apply again."""
    flow = rig.flow(direction)
    bridge = rig.connect(flow, start={"position": "latest"})
    flow.finish(count=1000)
    for count in [200, 2000]:
        if state == "stopped":
            bridge.kill()
        flow.source.recreate()
        flow.send(count)
        bridge.start()
        flow.settle()
    flow.finish()


@pytest.mark.parametrize("state", ["running", "stopped"])
@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_recreated_sink(rig: Rig, direction: str, state: str) -> None:
    flow = rig.flow(direction)
    bridge = rig.connect(flow)
    flow.finish(count=1000)
    until("the bridge has recorded its position", lambda: bridge.status()["delivered"] == flow.sent)
    if state == "stopped":
        bridge.stop()
    flow.sink.recreate()
    flow.arrived.clear()
    flow.send(200)
    bridge.start()
    flow.finish()
