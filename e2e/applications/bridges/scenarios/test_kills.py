"""Each direction keeps its guarantee while the bridge, the stream's leader and the far system are killed."""

import pytest

from rig.flow import FEW, MESSAGES
from rig.setup import DIRECTIONS, EXACTLY_ONCE, Rig


def move_through_kills(rig: Rig, direction: str, count: int, victims: list[str]) -> None:
    flow = rig.flow(direction)
    bridge = rig.connect(flow)
    share = count // (len(victims) + 1)
    for victim in victims:
        leader = flow.stream.leader()
        moved = flow.send_until_moving(share, bridge)
        if victim == "bridge":
            bridge.kill()
            bridge.start()
        elif victim == "broker":
            rig.broker.kill(leader)
            if len(rig.broker.ports) > 1:
                flow.settle()
            rig.broker.start()
        else:
            flow.far.server.kill()
            flow.far.server.start()
        print(f"killed the {victim} at {moved} of {share}")
        flow.settle()
    flow.finish(exactly_once=direction in EXACTLY_ONCE, count=count - flow.sent)


@pytest.mark.parametrize("direction", DIRECTIONS)
def test_kills(rig: Rig, direction: str) -> None:
    rig.start_broker("weir", 3)
    move_through_kills(rig, direction, MESSAGES, ["bridge", "broker", "far system", "bridge", "broker"])


@pytest.mark.parametrize("size", [1, 3], ids=["standalone", "cluster"])
@pytest.mark.parametrize("direction", DIRECTIONS)
def test_nats_server(rig: Rig, direction: str, size: int) -> None:
    rig.start_broker("nats-server", size)
    move_through_kills(rig, direction, FEW, ["bridge", "broker"])
