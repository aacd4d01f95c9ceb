"""Either side is recreated, restored, rewound, trimmed or renamed: the bridge goes on without loss, or reports the gap.

Queues have no positions. There the bridge must go on, and claim nothing.
"""

import json
import time
from collections.abc import Callable

import pytest

from rig.broker import wait
from rig.flow import Flow
from rig.process import until
from rig.setup import DIRECTIONS, EXACTLY_ONCE, Rig
from rig.valkey import Valkey

BROKERS = [it for it in DIRECTIONS if not it.startswith("http")]
# The source is a log.
FROM_LOGS = [it for it in BROKERS if it in EXACTLY_ONCE or it.endswith("-out")]
BUCKET = "KV_weir-bridges"
STEP = 200
HOUR_MILLIS = 3_600_000


class Scene:
    """A bridge that has delivered STEP messages."""

    def __init__(self, rig: Rig, direction: str) -> None:
        self.rig, self.direction = rig, direction
        # Only positions may prevent duplicates.
        self.flow = rig.flow(direction, duplicate_window=10**8)
        self.bridge = rig.connect(self.flow)
        self.deliver()

    def deliver(self) -> None:
        self.flow.finish(exactly_once=False, count=STEP)
        until("all is acknowledged", lambda: (it := self.bridge.status())["delivered"] >= self.flow.sent and not it.get("lag"))

    def back_up(self, *parts: Callable[[], Callable[[], None]]) -> Callable[[], None]:
        """Backs up, delivers more and stops the bridge. The result restores."""
        self.bridge.stop()
        restores = [part() for part in parts]
        self.bridge.start()
        self.flow.finish(exactly_once=False, count=STEP)
        self.bridge.stop()

        def restore() -> None:
            for step in restores:
                step()

        return restore

    def bucket(self) -> Callable[[], None]:
        return self.rig.broker.snapshot(BUCKET)

    def send_unread(self) -> None:
        before = set(self.flow.expected)
        self.flow.send(STEP)
        self.flow.expected = before

    def read_sink_again(self) -> None:
        self.flow.sink.read_again()
        self.flow.arrived.clear()

    def resume(self, gap: str | None = None, *, repeats: bool = False) -> list[str]:
        """Sends more than the source has ever held, with earlier timestamps. Returns the ranges of the gaps."""
        flow, bridge = self.flow, self.bridge
        flow.timestamp = int(time.time() * 1000) - HOUR_MILLIS
        flow.send(4 * STEP)
        bridge.spec["source"], bridge.spec["sink"] = flow.ends()
        bridge.start()
        flow.finish(exactly_once=self.direction in EXACTLY_ONCE and not repeats)
        gaps = bridge.gaps()
        assert {reason for reason, _ in gaps} == ({gap} if gap else set())
        assert bridge.metric("gaps_total") == len(gaps)
        bridge.stop()
        bridge.start()
        bridge.reaches("Running")
        assert bridge.gaps() == gaps, "a gap is found once, and stays in the status"
        assert bool(bridge.metric("last_gap_timestamp_seconds")) == bool(gaps)
        return [text for _, text in gaps]


@pytest.mark.parametrize("direction", BROKERS)
def test_source_recreated(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.bridge.stop()
    scene.send_unread()
    scene.flow.source.recreate()
    scene.resume("SourceReplaced" if direction in FROM_LOGS else None)


@pytest.mark.parametrize("direction", BROKERS)
def test_source_restored(rig: Rig, direction: str) -> None:
    scene = Scene(rig, direction)
    scene.back_up(scene.flow.source.back_up)()
    # Kafka and Redis deliver again what the restored group has not acknowledged.
    scene.resume("SourceRewound" if direction in FROM_LOGS else None, repeats=direction.endswith("-in"))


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
    ranges = scene.resume("SourceTrimmed" if direction in FROM_LOGS else None)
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
    scene.resume("SinkReplaced" if direction in EXACTLY_ONCE else None)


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


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_record_of_the_first_release(rig: Rig, direction: str) -> None:
    """It has positions, but no history and no receipts."""
    scene = Scene(rig, direction)
    scene.bridge.stop()
    bucket = wait(rig.broker.client.jetstream().key_value("weir-bridges"))
    record = json.loads(wait(bucket.get(f"default_{rig.name}")).value or b"")
    del record["history"], record["checkpoint"]["receipts"]
    wait(bucket.put(f"default_{rig.name}", json.dumps(record).encode()))
    scene.resume()
