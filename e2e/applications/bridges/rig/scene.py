"""A bridge in operation, to whose source or sink something happens."""

import json
import time
from collections.abc import Callable

from weirkit import until

from rig.broker import wait
from rig.place import Spec
from rig.setup import EXACTLY_ONCE, Rig

BUCKET = "weir-bridges"
STEP = 200
HOUR_MILLIS = 3_600_000


def read_record(rig: Rig) -> Spec:
    """The bridge's lease and checkpoint."""
    bucket = wait(rig.broker.client.jetstream().key_value(BUCKET))
    record: Spec = json.loads(wait(bucket.get(f"default_{rig.name}")).value or b"")
    return record


def write_record(rig: Rig, record: Spec) -> None:
    bucket = wait(rig.broker.client.jetstream().key_value(BUCKET))
    wait(bucket.put(f"default_{rig.name}", json.dumps(record).encode()))


class Scene:
    """A bridge that has delivered STEP messages."""

    def __init__(self, rig: Rig, direction: str, **stream_config: object) -> None:
        self.rig, self.direction = rig, direction
        # Only positions may prevent duplicates.
        self.flow = rig.flow(direction, duplicate_window=10**8, **stream_config)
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
        return self.rig.broker.snapshot(f"KV_{BUCKET}")

    def send_unread(self) -> None:
        before = set(self.flow.expected)
        self.flow.send(STEP)
        self.flow.expected = before

    def read_sink_again(self) -> None:
        self.flow.sink.read_again()
        self.flow.arrived.clear()

    def recreate_sink(self) -> None:
        self.flow.sink.recreate()
        self.flow.arrived.clear()

    def restart(self) -> None:
        """Starts the bridge with the flow's present ends, and delivers STEP messages."""
        self.bridge.spec["source"], self.bridge.spec["sink"] = self.flow.ends()
        self.bridge.start()
        self.flow.finish(exactly_once=False, count=STEP)
        until("all is acknowledged", lambda: (it := self.bridge.status())["delivered"] >= STEP and not it.get("lag"))

    def resume(self, *reasons: str, repeats: bool = False) -> list[str]:
        """Sends more than the source has ever held, with earlier timestamps. Returns the ranges of the new gaps."""
        flow, bridge = self.flow, self.bridge
        flow.timestamp = int(time.time() * 1000) - HOUR_MILLIS
        flow.send(4 * STEP)
        # A bridge from a queue has no record.
        record = {} if self.direction in ["rabbitmq-in", "jms-in"] else read_record(self.rig)
        known = record.get("history", {}).get("gaps", [])
        bridge.spec["source"], bridge.spec["sink"] = flow.ends()
        bridge.start()
        flow.finish(exactly_once=self.direction in EXACTLY_ONCE and not repeats)
        gaps = bridge.gaps()
        found = gaps[len(known) :]
        assert {reason for reason, _ in found} == set(reasons), gaps
        assert bridge.metric("gaps_total") == len(found)
        bridge.stop()
        bridge.start()
        bridge.reaches("Running")
        assert bridge.gaps() == gaps, "a gap is found once, and stays in the status"
        assert bool(bridge.metric("last_gap_timestamp_seconds")) == bool(gaps)
        return [text for _, text in found]
