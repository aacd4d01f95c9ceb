"""Kafka and Redis Streams stay exactly once where the stream's duplicate window cannot help."""

import asyncio
import itertools
import time

import pytest
from weirkit import until

from rig.bridge import Bridge
from rig.broker import background
from rig.flow import FEW, Flow
from rig.setup import EXACTLY_ONCE, Rig

INWARD = ["kafka-in", "redis-in"]
WINDOW_SECONDS = 1
SHORT_WINDOW = {"duplicate_window": WINDOW_SECONDS * 10**9}


def outlast_window() -> None:
    """The server forgets message IDs on a timer, which nothing announces."""
    time.sleep(3 * WINDOW_SECONDS)


def interrupt(flow: Flow, bridge: Bridge, drain: bool = False) -> None:
    for _ in range(3):
        flow.send_until_moving(FEW, bridge)
        bridge.kill()
        if drain:
            until("the work queue is empty", lambda: not flow.receive() and flow.stream.info()["state"]["messages"] == 0)
        outlast_window()
        bridge.start()
        flow.settle()
    flow.finish()


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_long_outage(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, **SHORT_WINDOW)
    interrupt(flow, rig.connect(flow))


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_long_broker_outage(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, **SHORT_WINDOW)
    flow.send_until_moving(FEW, rig.connect(flow))
    rig.broker.kill()
    outlast_window()
    rig.broker.start()
    flow.finish()


@pytest.mark.parametrize("direction", INWARD)
def test_drained_work_queue(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, retention="workqueue", **SHORT_WINDOW)
    interrupt(flow, rig.connect(flow), drain=True)


@pytest.mark.parametrize("direction", ["kafka-out", "redis-out"])
def test_work_queue_source(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, retention="workqueue", **SHORT_WINDOW)
    interrupt(flow, rig.connect(flow))
    until("the work queue is empty", lambda: flow.stream.info()["state"]["messages"] == 0)


@pytest.mark.parametrize("direction", INWARD)
def test_other_publishers(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, **SHORT_WINDOW)
    client = rig.broker.client

    async def publish() -> None:
        for subject in itertools.cycle(["in", "other"]):
            await client.publish(f"{flow.stream.name}.{subject}", b"-")
            await asyncio.sleep(0.005)

    rig.callback(background(publish()).cancel)
    interrupt(flow, rig.connect(flow))
    assert flow.stream.progress() > flow.sent


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_two_instances(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, **SHORT_WINDOW)
    older = rig.connect(flow)
    flow.send_until_moving(FEW, older)
    older.freeze()
    newer = rig.bridge(*flow.ends())
    older.resume()
    flow.send(FEW)
    older.reaches("Standby")
    flow.settle()
    flow.send_until_moving(FEW, newer)
    newer.kill()
    flow.finish()
    older.reaches("Running")


@pytest.mark.parametrize("direction", EXACTLY_ONCE)
def test_frozen_instance(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction, **SHORT_WINDOW)
    older = rig.connect(flow)
    flow.send_until_moving(FEW, older)
    older.freeze()
    rig.connect(flow)
    flow.send(FEW)
    flow.settle()
    outlast_window()
    older.resume()
    older.reaches("Standby")
    flow.finish()
