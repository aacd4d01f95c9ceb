"""Counts the work of one operation, and fails above its limit. docs/internals/benchmarks.md has the method."""

import argparse
import shutil
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import payloads
import uprobes
from stream_setup import FSYNC, NO_FSYNC, OPERATIONS, WARM_UP, configure, deploy
from weirkit import clean_up_on_sigterm, output

VALUE = b"x" * 128
FETCHES_PER_SECOND = 500
KIB = 1024
LEADER_COPIES_MAX = 2
FOLLOWER_COPIES_MAX = 1
# A stream's first payloads are written twice, as are those that the other replicas commit before this one has written them.
WRITES_MAX = 1.2
# For each publish: headers and structures that have the payload's byte by chance, and a buffer that grows now and then.
COPIED_MARGIN_BYTES = KIB
# What a publish may write besides its payload: the headers of the log and of the record, and the index.
WRITTEN_MARGIN_BYTES = 512
# `tokio::runtime::task::raw::poll` in both of Rust's mangling schemes. Tasks call it through a table, so it is never inlined.
POLL_SYMBOL = "5tokio7runtime4task3raw4poll"
BUCKET: dict[str, object] = {
    "max_msgs_per_subject": 1,
    "discard": "new",
    "allow_direct": True,
    "allow_rollup_hdrs": True,
    "deny_delete": True,
}


def per_operation(total: Callable[[], int], operation: Callable[[int], object]) -> float:
    for number in range(WARM_UP):
        operation(number)
    before = total()
    if before == 0:
        raise RuntimeError("nothing was counted during the warm-up")
    for number in range(OPERATIONS):
        operation(WARM_UP + number)
    return (total() - before) / OPERATIONS


def polls(sync_interval: str, program: Path, directory: Path) -> float:
    # A probe is set on a file, and no other process runs this copy.
    copy = Path(shutil.copy(program, directory))
    with uprobes.calls(copy, POLL_SYMBOL) as total, deploy(configure(copy, directory, 3, sync_interval), [], {}) as client:
        return per_operation(total, lambda _: client.request("s.0", VALUE))


def instructions(program: Path, directory: Path) -> float:
    pipes = f"--vgdb-prefix={directory}/vgdb"
    with deploy(configure(program, directory, 1, NO_FSYNC), ["valgrind", "--tool=callgrind", "--fair-sched=yes", pipes], BUCKET) as client:

        def total() -> int:
            # Each dump has the instructions since the one before.
            output("vgdb", pipes, "dump")
            return sum(int(dump.read_text().rpartition("totals:")[2]) for dump in directory.glob("callgrind.out.*.*"))

        return per_operation(total, lambda key: client.request(f"s.{key}", VALUE))


def fsyncs(program: Path, directory: Path) -> float:
    # strace stops a new thread at every call until it makes a traced one. Rust's threads begin with `sigaltstack`.
    strace = ["strace", "-ff", "--seccomp-bpf", "--trace=fsync,fdatasync,syncfs,sigaltstack", "-o", "trace"]
    with deploy(configure(program, directory, 3, FSYNC), strace, {}) as client:
        for _ in range(WARM_UP + OPERATIONS):
            client.publish("s.0", VALUE, client.reply)
        for _ in range(WARM_UP + OPERATIONS):
            client.response()
        client.call("$JS.API.CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
        started = time.monotonic()

        def fetch_and_ack(number: int) -> None:
            time.sleep(max(0, started + number / FETCHES_PER_SECOND - time.monotonic()))
            message = client.request("$JS.API.CONSUMER.MSG.NEXT.S.C", b"1")
            client.publish(message.reply, b"+ACK")

        def total() -> int:
            return sum(trace.read_text().count(call) for trace in directory.glob("trace.*") for call in ("sync(", "syncfs("))

        count = per_operation(total, fetch_and_ack)
        rate = (WARM_UP + OPERATIONS) / (time.monotonic() - started)
        if rate < 0.9 * FETCHES_PER_SECOND:
            raise RuntimeError(f"{program} reached only {rate:.0f} fetches a second, with {count:.2f} fsyncs each")
        return count


@dataclass
class Count:
    # Returns a value for each of the limits.
    measure: Callable[[Path, Path], list[float]]
    # By the title of their line.
    limits: dict[str, float]


def single(title: str, measure: Callable[[Path, Path], float], limit: float) -> Count:
    return Count(lambda program, directory: [measure(program, directory)], {title: limit})


def copies(brokers: int, kib: int) -> Count:
    title = f"Copies of a byte, R{brokers} publish of {kib} KiB"
    margin = COPIED_MARGIN_BYTES / (kib * KIB)
    limits = {title: LEADER_COPIES_MAX + margin}
    if brokers > 1:
        limits = {f"{title}, leader": LEADER_COPIES_MAX + margin, f"{title}, follower": FOLLOWER_COPIES_MAX + margin}
    return Count(partial(payloads.copies, brokers, kib * KIB), limits)


def writes(brokers: int, kib: int) -> Count:
    limit = WRITES_MAX + WRITTEN_MARGIN_BYTES / (kib * KIB)
    return Count(partial(payloads.writes, brokers, kib * KIB), {f"Writes of a byte, R{brokers} publish of {kib} KiB": limit})


COUNTS = {
    "polls": single("Task polls per R3 publish, no fsync", partial(polls, NO_FSYNC), 25),
    "polls-fsync": single("Task polls per R3 publish, fsync", partial(polls, FSYNC), 25),
    "instructions": single("Instructions per KV put", instructions, 30_000),
    "fsyncs": single(f"Fsyncs per R3 fetch and ack, at {FETCHES_PER_SECOND}/s", fsyncs, 0.5),
    **{f"copies-r{brokers}-{kib}k": copies(brokers, kib) for brokers in (1, 3) for kib in (16, 128)},
    **{f"writes-r{brokers}-{kib}k": writes(brokers, kib) for brokers in (1, 3) for kib in (2, 16)},
}


def rounded(value: float) -> str:
    """Three significant digits."""
    return f"{float(f'{value:.3g}'):,.10g}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="an optimised weir-server with its symbols")
    parser.add_argument("previous", nargs="?", type=Path, help="that of the previous release, to which no limit applies")
    parser.add_argument("--only", action="append", choices=COUNTS)
    options = parser.parse_args()
    programs = [options.program, *filter(None, [options.previous])]
    versions = ["This release", "Previous release"][: len(programs)]
    print(f"| Count | Limit | {' | '.join(versions)} |\n|---|--:|{'--:|' * len(versions)}")
    exceeded = []
    for name in options.only or COUNTS:
        count = COUNTS[name]
        columns = []
        for program in programs:
            with tempfile.TemporaryDirectory(prefix="weir-counts-") as directory:
                columns.append(count.measure(program.resolve(), Path(directory)))
        for (title, limit), *values in zip(count.limits.items(), *columns, strict=True):
            print(f"| {title} | {' | '.join(map(rounded, [limit, *values]))} |", flush=True)
            if values[0] > limit:
                exceeded.append(title)
    if exceeded:
        sys.exit(f"counts: above the limit: {'; '.join(exceeded)}")


if __name__ == "__main__":
    clean_up_on_sigterm()
    try:
        main()
    except (AssertionError, OSError, RuntimeError) as error:
        sys.exit(f"counts: {error}")
