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

import uprobes
from stream_setup import configure, deploy
from weirkit import clean_up_on_sigterm, output

VALUE = b"x" * 128
WARM_UP = 200
OPERATIONS = 2000
FETCHES_PER_SECOND = 500
FSYNC, NO_FSYNC = "always", "2m"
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
    title: str
    measure: Callable[[Path, Path], float]
    limit: float


COUNTS = {
    "polls": Count("Task polls per R3 publish, no fsync", partial(polls, NO_FSYNC), 25),
    "polls-fsync": Count("Task polls per R3 publish, fsync", partial(polls, FSYNC), 25),
    "instructions": Count("Instructions per KV put", instructions, 30_000),
    "fsyncs": Count(f"Fsyncs per R3 fetch and ack, at {FETCHES_PER_SECOND}/s", fsyncs, 0.5),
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
        count, values = COUNTS[name], []
        for program in programs:
            with tempfile.TemporaryDirectory(prefix="weir-counts-") as directory:
                values.append(count.measure(program.resolve(), Path(directory)))
        print(f"| {count.title} | {' | '.join(map(rounded, [count.limit, *values]))} |", flush=True)
        if values[0] > count.limit:
            exceeded.append(name)
    if exceeded:
        sys.exit(f"counts: above the limit: {', '.join(exceeded)}")


if __name__ == "__main__":
    clean_up_on_sigterm()
    try:
        main()
    except (AssertionError, OSError, RuntimeError) as error:
        sys.exit(f"counts: {error}")
