"""The overloaded parties. Each function runs one beside the bystanders, and returns a summary of how far it got."""

import itertools
import os
import time
from collections.abc import Callable
from functools import partial

from weirkit import limited, until
from weirkit.limited import MIB

import storing
from deployment import MEMORY_MIB
from flows import Feed, Subscriber, Tally, schedule, while_progressing
from situation import TICK_BYTES, Situation
from storing import BUCKET

SAME_SUBJECT = "subscriber of the same subject"
LIMIT = MEMORY_MIB * MIB
# Rates are in bytes per second, and the slow subscribers share theirs. The feed exceeds what they, a link and the kernel can queue.
FEED_RATE, SLOW_RATE, SLOW_FEED_BYTES = 16 * MIB, 2.5 * MIB, 192 * MIB
# Slow subscribers that have together read this much are pacing the feed. They then speed up, so that a failing run ends sooner.
SLOW_READ_BYTES = 120 * MIB
# For each stalled subscriber. Three backlogs of max_pending exceed the memory that a broker has for them.
STALLED_FEED_BYTES = 80 * MIB
# For all blocking services together. It fits into memory, and each one's part stays below max_pending.
BLOCKING_BYTES = 112 * MIB
# About as much waits in the kernel for each service, and not in the broker.
SOCKET_BYTES = 3 * MIB
# The healthy subscriber gets one of this many messages of a burst, so that it stays below max_pending at any speed.
BURST_BYTES, BURST_SAMPLE = 200 * MIB, 4
# At its max_memory_store of 153 MiB, nats-server refuses overwrites too. That must not excuse Weir, so its bucket stays below.
REFERENCE_BUCKET_BYTES = 136 * MIB
# These keys fit once, but not twice.
COPIED_KEY_BYTES = 100 * MIB
# These keys fit into the limit, but are more than a broker with that limit would have accepted.
EXCESS_KEY_BYTES = 180 * MIB
SMALL_VALUES = 20_000
RING_SIZES = range(LIMIT * 3 // 4, LIMIT // 4, -8 * MIB)


def send_paced(situation: Situation, feeds: list[Feed], total_bytes: int) -> None:
    size = situation.scenario.payload_bytes
    for due in itertools.islice(schedule(FEED_RATE / size), total_bytes // size):
        for feed in feeds:
            feed.send(due)
    for feed in feeds:
        feed.synchronize()


def fall_behind(situation: Situation, subjects: int, read_rate: float, feed_bytes: int) -> str:
    """Subscribers that cannot keep up must be cut off. One that gets the whole feed has set its pace."""
    scenario = situation.scenario
    situation.create_streams()
    with situation.bystanders():
        feeds = [situation.feed(situation.remote.connect(scenario.protocol), f"feed.{number}") for number in range(subjects)]
        lagging = [Subscriber(situation.home.connect(scenario.protocol), feeds[n % subjects], Tally()) for n in range(scenario.clients)]
        situation.watch(SAME_SUBJECT, feeds[0], situation.home)
        for feed in feeds:
            feed.synchronize()
        for subscriber in lagging:
            subscriber.throttle(read_rate / scenario.payload_bytes, SLOW_READ_BYTES // len(lagging) // scenario.payload_bytes)
        situation.in_parallel("publisher", subjects, lambda number: send_paced(situation, [feeds[number]], feed_bytes))
        for subscriber in lagging:
            subscriber.reads_freely.set()
    closed = sum(bool(subscriber.tally.error and subscriber.tally.lost) for subscriber in lagging)
    summary = f"{closed} of {len(lagging)} subscribers were cut off"
    with situation.step("subscribers that fall behind"):
        assert closed == len(lagging), f"only {summary}"
    return summary


def slow(situation: Situation) -> str:
    return fall_behind(situation, 1, SLOW_RATE / situation.scenario.clients, SLOW_FEED_BYTES)


def stalled(situation: Situation) -> str:
    return fall_behind(situation, situation.scenario.clients, 0, STALLED_FEED_BYTES)


def blocking(situation: Situation) -> str:
    """Pairs of services send each other a burst. None reads before all have written, the worst case for clients with one thread."""
    ends = [(situation.remote, "feed"), (situation.home, "back")] * situation.scenario.clients
    count = (BLOCKING_BYTES // len(ends) + SOCKET_BYTES) // situation.scenario.payload_bytes

    def write(number: int) -> None:
        for _ in range(count):
            feeds[number].send(time.monotonic())

    situation.create_streams()
    with situation.bystanders():
        feeds = [situation.feed(end.connect(situation.protocol), f"{prefix}.{number}") for number, (end, prefix) in enumerate(ends)]
        readers = [
            Subscriber(feed.connection, feeds[number ^ 1], situation.tally(f"service {number}", is_bystander=False))
            for number, feed in enumerate(feeds)
        ]
        situation.watch(SAME_SUBJECT, feeds[0], situation.home)
        for reader in readers:
            reader.feed.synchronize()
            reader.throttle(0)
        situation.in_parallel("service", len(ends), write)
        for reader in readers:
            reader.reads_freely.set()
    return f"{sum(reader.tally.arrived for reader in readers)} of {count * len(ends)} messages were exchanged"


def bursting(situation: Situation) -> str:
    """Publishers send to a stream as fast as they can, without reply subjects."""
    scenario, bulk = situation.scenario, storing.subject("BURST", "bulk")
    count, payload = BURST_BYTES // scenario.clients // scenario.payload_bytes, os.urandom(scenario.payload_bytes)

    def burst(publisher: int) -> None:
        feed = feeds[publisher]
        for number in range(count):
            feed.connection.publish(bulk, payload)
            if publisher == 0 and number % BURST_SAMPLE == 0:
                feed.send(time.monotonic())

    def stored() -> dict[str, int]:
        return dict(owner.call("$JS.API.STREAM.INFO.BURST", {"subjects_filter": ">"})["state"]["subjects"])

    def has_ended() -> bool:
        for feed in feeds:
            feed.connection.publish(f"{feed.subject}.end", b"end")
        return {f"{feed.subject}.end" for feed in feeds} <= stored().keys()

    situation.create_streams()
    owner = situation.home.requester()
    storing.create(owner, "BURST", scenario.replicas)
    storing.await_stored(situation.remote.requester(), storing.subject("BURST", "first"))
    with situation.bystanders():
        subjects = [storing.subject("BURST", str(number)) for number in range(scenario.clients)]
        feeds = [situation.feed(situation.remote.connect(scenario.protocol), subject) for subject in subjects]
        situation.watch(SAME_SUBJECT, feeds[0], situation.home)
        situation.in_parallel("publisher", len(feeds), burst)
        while_progressing("the end of the burst is stored", has_ended, lambda: stored().get(bulk, 0))
    tally = situation.tally("stream of the burst", is_bystander=False)
    tally.expected, tally.arrived = count * len(feeds), stored().get(bulk, 0)
    return f"{tally.arrived} of {tally.expected} messages were stored"


def no_quorum(situation: Situation) -> str:
    """One of a stream's two replicas is frozen. What its publisher sends to subscribers must arrive before the quorum returns."""
    situation.create_streams()
    owner, follower = situation.home.requester(), situation.deployment.brokers[2].server
    storing.create(owner, "PAIR", 2)
    storing.await_stored(situation.remote.requester(), storing.subject("PAIR", "first"))
    with situation.bystanders():
        publisher = situation.remote.connect(situation.protocol)
        feeds = [situation.feed(publisher, storing.subject("PAIR", "bulk")), situation.feed(publisher, "feed.core", TICK_BYTES)]
        situation.watch(SAME_SUBJECT, feeds[0], situation.home)
        situation.watch("subscriber of the same publisher", feeds[1], situation.home)
        follower.freeze()
        with situation.step("publisher"):
            send_paced(situation, feeds, situation.scenario.outage_mib * MIB)
        follower.resume()
    storing.await_stored(owner, storing.subject("PAIR", "first"))
    limited.start(situation.deployment.brokers)
    return f"{len(feeds[0].due)} messages were sent without a quorum"


def describe_growth(stored: int, refusal: str) -> str:
    assert stored, f"nothing was stored: {refusal}"
    return f"{stored} keys were stored, " + (f"then {refusal}" if refusal else "and none refused")


def keys(situation: Situation) -> str:
    situation.create_streams()
    with situation.bystanders():
        return describe_growth(*storing.fill(situation.remote.requester(situation.protocol), storing.long_keys(LIMIT), b"v"))


def memory_bucket(situation: Situation) -> str:
    situation.create_streams(bucket_storage="memory")
    with situation.bystanders():
        writer, size = situation.remote.requester(situation.protocol), situation.scenario.payload_bytes
        offered = REFERENCE_BUCKET_BYTES if situation.deployment.programs.is_go else LIMIT
        stored, refusal = storing.fill(writer, (storing.subject(BUCKET, f"large{n}") for n in range(offered // size)), os.urandom(size))
        # Small values take the room that is left, which would otherwise be enough for a delete marker.
        small, _ = storing.fill(writer, (storing.subject(BUCKET, f"small{n}") for n in range(SMALL_VALUES)), b"v")
        return describe_growth(stored + small, refusal)


def ring(situation: Situation) -> str:
    """A memory stream with the largest max_bytes that the broker accepts must discard old messages instead of refusing new ones."""

    def is_accepted(max_bytes: int) -> bool:
        try:
            storing.create(owner, "RING", situation.scenario.replicas, storage="memory", max_bytes=max_bytes)
        except AssertionError:
            return False
        return True

    situation.create_streams()
    with situation.bystanders():
        owner, writer = situation.home.requester(), situation.remote.requester(situation.protocol)
        max_bytes = next(filter(is_accepted, RING_SIZES), 0)
        assert max_bytes, f"not even a memory stream of {RING_SIZES[-1] // MIB} MiB was accepted"
        subject, size = storing.subject("RING", "bulk"), situation.scenario.payload_bytes
        storing.await_stored(writer, subject)
        stored, refusal = storing.fill(writer, itertools.repeat(subject, max_bytes * 5 // 4 // size), os.urandom(size))
    summary = f"a stream of {max_bytes // MIB} MiB took {stored * size // MIB} MiB"
    assert not refusal, f"{summary}, then {refusal}"
    return summary


def store_keys(situation: Situation, total_bytes: int) -> int:
    stored, refusal = storing.fill(situation.remote.requester(situation.protocol), storing.long_keys(total_bytes), b"v")
    assert not refusal, describe_growth(stored, refusal)
    return stored + len(storing.KEYS)


def copy(origin: dict[str, object], situation: Situation) -> str:
    """A mirror or source of a large bucket must either complete or report why it stopped."""

    def copied() -> int:
        return int(storing.info(owner, "COPY")["state"]["messages"])

    def error() -> object:
        info = storing.info(owner, "COPY")
        return (info.get("mirror") or info["sources"][0]).get("error")

    def has_ended() -> bool:
        count = copied()
        return count >= total or bool(count and error())

    situation.create_streams()
    with situation.bystanders():
        total, owner = store_keys(situation, COPIED_KEY_BYTES), situation.home.requester()
        storing.create(owner, "COPY", situation.scenario.replicas, max_msgs_per_subject=1, **origin)
        with situation.step("copy"):
            while_progressing("it completes or reports an error", has_ended, copied)
    return f"{copied()} of {total} keys were copied; error: {error() or 'none'}"


def lower_limit(situation: Situation) -> str:
    brokers, memory_mib = situation.deployment.brokers, situation.deployment.programs.memory_mib

    def restart(limit_mib: int) -> None:
        for broker in brokers:
            broker.stop()
            broker.set_limit(limit_mib)
            broker.peak_mib = 0
        limited.start(brokers)

    def is_reachable() -> bool:
        """Any answer will do. Whether the write is accepted is for the bystanders to find out."""
        writer.timeout = storing.POLL_SECONDS
        return bool(writer.request(storing.subject(BUCKET, "bystander"), storing.VALUE))

    restart(4 * memory_mib)
    # A broker above its limit may refuse all growth, so here every writer overwrites.
    situation.create_streams(max_msgs_per_subject=1)
    total = store_keys(situation, EXCESS_KEY_BYTES)
    restart(memory_mib)
    writer = situation.remote.requester()
    until("the bucket is reachable again", is_reachable, storing.POLL_FAILURES)
    with situation.bystanders():
        found = storing.info(situation.home.requester(), BUCKET)["state"]["messages"]
    assert found == total, f"{found} of {total} keys survived the restart"
    return f"restarted with {total} keys"


PARTIES: dict[str, Callable[[Situation], str]] = {
    "slow": slow,
    "stalled": stalled,
    "blocking": blocking,
    "bursting": bursting,
    "no-quorum": no_quorum,
    "keys": keys,
    "memory-bucket": memory_bucket,
    "ring": ring,
    "mirror": partial(copy, {"mirror": {"name": BUCKET}}),
    "source": partial(copy, {"sources": [{"name": BUCKET}]}),
    "lower-limit": lower_limit,
}
