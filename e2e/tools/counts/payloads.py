"""Counts how often a broker copies a payload's bytes in user space, and how often it writes them to disk."""

import re
import signal
import sys
from pathlib import Path

from stream_setup import FSYNC, OPERATIONS, Requester, configure, deploy
from weirkit import Server, output, until

COUNTER_BYTES = 8
# It is rare in text, numbers and pointers.
PAYLOAD_BYTE = 0xA7
PUBLISHED_BYTES_MAX = 32 * 1024 * 1024
# Publishes in flight. A broker takes other paths for a batch than for a single message.
WINDOWS = (1, 32)
FILE_WRITES = "write,writev,pwrite64,pwritev,pwritev2,copy_file_range,sendfile,splice"
SHOWN_BYTES = 16
# How strace shows a page of the zeros that the WAL writes ahead of small batches.
ZERO_PAGE = '"' + r"\0" * SHOWN_BYTES + '"..., 4096,'


def publish(client: Requester, size: int, window: int) -> int:
    """Returns the bytes of the payloads, once all are acknowledged."""
    count = min(OPERATIONS, PUBLISHED_BYTES_MAX // size)
    for number in range(count + window):
        if number >= window:
            client.response()
        if number < count:
            client.publish("s.0", bytes([PAYLOAD_BYTE]) * size, client.reply)
    return count * size


def stop(servers: list[Server]) -> None:
    """A graceful stop makes the brokers finish what they have deferred, so that it is counted too."""
    for server in servers:
        server.send(signal.SIGTERM)
    until("the brokers have stopped", lambda: not any(server.running for server in servers))


def copies(brokers: int, size: int, program: Path, directory: Path) -> list[float]:
    """Returns the copies of each byte on the leader and then, in a cluster, on a follower. Each is the highest of any window."""
    library = directory / "copies.so"
    flags = ["-std=c23", "-O3", "-Wall", "-Wextra", "-Werror", "-fno-builtin", "-fPIC", "-shared"]
    output("cc", *flags, f"-DPAYLOAD_BYTE={PAYLOAD_BYTE}", "-o", library, Path(__file__).with_name("copies.c"))
    runs = [copies_in_window(brokers, size, window, program, library) for window in WINDOWS]
    return [max(counts) for counts in zip(*runs, strict=True)]


def copies_in_window(brokers: int, size: int, window: int, program: Path, library: Path) -> list[float]:
    directory = library.with_name(f"window-{window}")
    directory.mkdir()
    cluster = configure(program, directory, brokers, FSYNC)
    counters = {server.port: directory / f"{server.name}.copied" for server in cluster.servers}
    for server in cluster.servers:
        counters[server.port].write_bytes(bytes(COUNTER_BYTES))
        server.environment = {"LD_PRELOAD": str(library), "COPIED_BYTES_FILE": str(counters[server.port])}

    def totals() -> dict[int, int]:
        return {port: int.from_bytes(counter.read_bytes(), sys.byteorder) for port, counter in counters.items()}

    with deploy(cluster, [], {}) as client:
        before = totals()
        published = publish(client, size, window)
        stop(cluster.servers)
    if not all(totals().values()):
        raise RuntimeError("a broker copied nothing, not even by chance; the program must link glibc dynamically")
    counts = {port: (total - before[port]) / published for port, total in totals().items()}
    leader = counts.pop(client.port)
    return [leader, max(counts.values())] if counts else [leader]


def writes(brokers: int, size: int, program: Path, directory: Path) -> list[float]:
    """Returns the writes of each byte, on the broker that makes the most. Pages of zeros are not counted."""
    # strace stops a new thread at every call until it makes a traced one. Rust's threads begin with `sigaltstack`.
    strace = ["strace", "-ff", "--seccomp-bpf", f"--trace={FILE_WRITES},sigaltstack", "-o", "trace"]
    strace += ["--decode-fds=path", f"--string-limit={SHOWN_BYTES}"]
    cluster = configure(program, directory, brokers, FSYNC)

    def totals() -> list[int]:
        lines = [line for trace in directory.glob("trace.*") for line in trace.read_text().splitlines()]
        calls = "\n".join(line for line in lines if ZERO_PAGE not in line)
        stores = [re.escape(f"<{directory.resolve() / server.name}/") for server in cluster.servers]
        return [sum(map(int, re.findall(rf"{store}.* = (\d+)$", calls, re.MULTILINE))) for store in stores]

    with deploy(cluster, strace, {}) as client:
        before = totals()
        published = publish(client, size, window=1)
        stop(cluster.servers)
    counts = [(after - earlier) / published for earlier, after in zip(before, totals(), strict=True)]
    if min(counts) < 1:
        raise RuntimeError(f"a broker wrote each byte only {min(counts):.2f} times, so the trace lacks some of its writes")
    return [max(counts)]
