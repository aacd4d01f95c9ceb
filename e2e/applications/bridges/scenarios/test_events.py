"""Either side is recreated, restored, rewound, trimmed or renamed: the bridge goes on without loss, or reports the gap.

Queues have no positions. There the bridge must go on, and claim nothing.
"""

import time

import pytest
from weirkit import until

from rig.flow import Flow
from rig.scene import HOUR_MILLIS, STEP, Scene
from rig.setup import DIRECTIONS, EXACTLY_ONCE, Rig
from rig.valkey import Valkey

BROKERS = [it for it in DIRECTIONS if not it.startswith("http")]
# The source is a log.
FROM_LOGS = [it for it in BROKERS if it in EXACTLY_ONCE or it.endswith("-out")]


def from_logs(direction: str, reason: str) -> list[str]:
    return [reason] if direction in FROM_LOGS else []


@pytest.mark.parametrize("direction", BROKERS)
def test_source_recreated(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.send_unread()
    scene.flow.source.recreate()
    scene.resume(*from_logs(direction, "SourceReplaced"))


@pytest.mark.parametrize("direction", BROKERS)
def test_source_restored(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.back_up(scene.flow.source.back_up)()
    # Kafka and Redis deliver again what the restored group has not acknowledged.
    scene.resume(*from_logs(direction, "SourceRewound"), repeats=direction.endswith("-in"))


@pytest.mark.parametrize(("event", "reason"), [("recreated", "SourceReplaced"), ("restored", "SourceRewound")])
@pytest.mark.parametrize("direction", ["kafka-out", "redis-out", "rabbitmq-out"])
def test_source_replaced_and_trimmed_past_the_position(rig: Rig, direction: str, event: str, reason: str) -> None:
    """The new stream has reused and removed the sequence by which the bridge knows the old one."""
    scene = Scene(rig, direction)
    source = scene.flow.source
    scene.back_up(source.back_up if event == "restored" else lambda: source.recreate)()
    while source.progress() < 2 * STEP:
        scene.send_unread()
    source.trim()
    assert scene.resume(reason, "SourceTrimmed") == [f"{source.name}: from {2 * STEP + 1}", f"{source.name}: up to {2 * STEP}"]


@pytest.mark.parametrize("direction", FROM_LOGS)
def test_source_rewound(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.flow.source.rewind(f"default_{rig.name}")
    scene.resume()
    assert len(scene.flow.arrived) == scene.flow.sent


@pytest.mark.parametrize("direction", BROKERS)
def test_source_trimmed(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.send_unread()
    scene.flow.source.trim()
    ranges = scene.resume(*from_logs(direction, "SourceTrimmed"))
    if direction in FROM_LOGS and direction != "redis-in":
        bounds = [text.split(": ")[1].split(" to ") for text in ranges]
        assert sum(int(last) - int(first) + 1 for first, last in bounds) == STEP


@pytest.mark.parametrize("direction", BROKERS)
def test_source_trimmed_behind_the_bridge(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.flow.source.trim()
    scene.resume()


@pytest.mark.parametrize("direction", BROKERS)
def test_source_renamed(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.flow.source = rig.own(scene.flow.source.renamed())
    scene.resume()


@pytest.mark.parametrize("direction", BROKERS)
def test_sink_recreated(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.flow.sink.recreate()
    if direction in EXACTLY_ONCE:
        scene.flow.arrived.clear()
    scene.resume()


@pytest.mark.parametrize("direction", BROKERS)
def test_sink_restored(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.back_up(scene.flow.sink.back_up)()
    if direction in EXACTLY_ONCE or direction.endswith("-in"):
        scene.read_sink_again()
    if direction in ["rabbitmq-in", "jms-in"]:
        scene.flow.arrived += [(number, "") for number in range(STEP, 2 * STEP)]
    scene.resume()


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_sink_restored_and_source_trimmed(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.back_up(scene.flow.sink.back_up)()
    scene.flow.source.trim()
    scene.read_sink_again()
    scene.flow.expected -= set(range(STEP, 2 * STEP))
    scene.resume("SourceTrimmed")


@pytest.mark.parametrize("direction", FROM_LOGS)
def test_checkpoint_rewound(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.back_up(scene.bucket)()
    scene.resume()


@pytest.mark.parametrize("direction", ["kafka-in", "redis-in"])
def test_account_restored(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.back_up(scene.flow.sink.back_up, scene.bucket)()
    scene.read_sink_again()
    scene.resume()


@pytest.mark.parametrize("direction", BROKERS)
def test_sink_trimmed(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.flow.sink.trim()
    scene.resume()


@pytest.mark.parametrize("direction", BROKERS)
def test_sink_renamed(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.flow.sink = rig.own(scene.flow.sink.renamed())
    scene.resume()


@pytest.mark.parametrize("side", ["source", "sink"])
@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_restored_under_a_running_bridge(rig: Rig, direction: str, side: str) -> None:
    scene = Scene(rig, direction)
    flow = scene.flow
    restore = (flow.source if side == "source" else flow.sink).back_up()
    scene.deliver()
    scene.bridge.freeze()
    restore()
    if side == "sink":
        scene.read_sink_again()
    flow.timestamp = int(time.time() * 1000) - HOUR_MILLIS
    flow.send(4 * STEP)
    scene.bridge.resume()
    flow.finish(exactly_once=side == "sink")
    assert {reason for reason, _ in scene.bridge.gaps()} == ({"SourceRewound"} if side == "source" else set())


@pytest.mark.parametrize("subjects", [False, True])
def test_a_limit_overtakes_a_running_bridge(rig: Rig, subjects: bool) -> None:
    """The consumer may have only a few messages in flight, so that the rest waits in the stream."""
    flow = Flow(rig.stream(), rig.place("redis-out"))
    name, consumer = flow.source.name, f"bridge_default_{rig.name}"
    config = {"durable_name": consumer, "ack_policy": "explicit", "max_ack_pending": 10}
    rig.broker.api(f"CONSUMER.CREATE.{name}.{consumer}", {"stream_name": name, "config": config})
    bridge = rig.bridge(flow.source.source(subjects=[f"{name}.*"] if subjects else []), flow.sink.sink())
    bridge.reaches("Running")
    client = rig.far.get(Valkey).client
    client.config_set("maxmemory", 1)
    try:
        flow.send(STEP)
        bridge.fails_with("Retrying", "SinkUnavailable")
        until("the lag is measured", lambda: bridge.status().get("lag") == STEP)
        flow.stream.update(max_msgs=50)
    finally:
        client.config_set("maxmemory", 0)
    [(reason, text)] = until("the gap is reported", bridge.gaps)
    assert reason == "SourceTrimmed" and text.endswith(f" to {STEP - 50}")
