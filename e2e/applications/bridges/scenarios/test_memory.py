"""A backlog does not grow the bridge, neither while the sink is down nor while it catches up."""

import pytest
from weirkit import until

from rig.bridge import MAX_RSS_MIB
from rig.kafka import Topic
from rig.place import WINDOW, Record, Spec
from rig.setup import DIRECTIONS, EXACTLY_ONCE, Rig

MESSAGE_BYTES = 512 << 10
# Half as much again as the limit.
BACKLOG = 3 * (MAX_RSS_MIB << 20) // 2 // MESSAGE_BYTES


@pytest.mark.parametrize("direction", DIRECTIONS)
def test_memory(rig: Rig, direction: str) -> None:
    flow = rig.flow(direction)
    flow.size = MESSAGE_BYTES
    bridge = rig.connect(flow)
    flow.sink.server.kill()
    flow.send(BACKLOG)
    until("the bridge has failed repeatedly", lambda: bridge.metric("errors_total") >= 3)
    flow.sink.server.start()
    flow.finish(exactly_once=direction in EXACTLY_ONCE, count=4)
    print(f"peak RSS: {bridge.peak_mib():.0f} MiB")
    assert bridge.peak_mib() < MAX_RSS_MIB


@pytest.mark.parametrize(("count", "headers"), [(200_000, 1), (40_000, 50)])
@pytest.mark.parametrize("direction", sorted(EXACTLY_ONCE))
def test_memory_with_small_messages(rig: Rig, direction: str, count: int, headers: int) -> None:
    """Each message and each header takes more memory than its text."""
    flow = rig.flow(direction)
    fields = {f"h{number}": b"1" for number in range(headers)}
    for _ in range(count // (10 * WINDOW)):
        flow.source.write([Record(b"x", fields, b"k%d" % (number % 32)) for number in range(10 * WINDOW)])
    bridge = rig.connect(flow)
    until("all have moved", lambda: bridge.status()["delivered"] == count)
    print(f"peak RSS: {bridge.peak_mib():.0f} MiB")
    assert bridge.peak_mib() < MAX_RSS_MIB


@pytest.mark.parametrize(
    ("codec", "count", "size", "fields"),
    [("lz4", 300_000, 500, {}), ("zstd", 300_000, 500, {}), ("zstd", 40_000, 10_000, {"fetchBytes": 4096})],
)
def test_memory_with_compressed_records(rig: Rig, codec: str, count: int, size: int, fields: Spec) -> None:
    """A fetch is limited before it is decompressed."""
    flow = rig.flow("kafka-in")
    assert isinstance(flow.source, Topic)
    flow.source.write([Record(b"%d" % number + bytes(size)) for number in range(count)], codec)
    bridge = rig.bridge(*flow.ends(**fields))
    until("all have moved", lambda: bridge.status()["delivered"] == count)
    print(f"peak RSS: {bridge.peak_mib():.0f} MiB")
    assert bridge.peak_mib() < MAX_RSS_MIB
