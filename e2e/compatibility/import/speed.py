"""speed.py [MIB [ROUNDS]]: compares imports with `cp`, on stores of nats-server of this size and of a quarter of it."""

import itertools
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from weirkit import until

from import_rig import WEIR, WEIR_SERVER, Site

# The range of each store's payload sizes.
SIZES = ((20, 300), (200, 8000))
BATCH = 2000
RECORD_BYTES = 36


def fill(site: Site, sizes: tuple[int, int], mib: int) -> int:
    client, generator = site.client(), random.Random(1)
    config = {"name": "S", "subjects": ["s.*"], "num_replicas": len(site.servers)}
    until("the stream is created", lambda: client.call("$JS.API.STREAM.CREATE.S", config), (AssertionError, TimeoutError))
    payloads = [generator.randbytes(generator.randint(*sizes)) for _ in range(BATCH)]
    batch = b"".join(b"PUB s.%d %d\r\n%s\r\n" % (number % 1000, len(payload), payload) for number, payload in enumerate(payloads))
    for _ in range((mib << 20) // (sum(map(len, payloads)) + BATCH * RECORD_BYTES)):
        client.send(batch)
        last = json.loads(client.request("s.0").payload)
    return int(last["seq"])


def timed(source: Path, work: Callable[[], float]) -> tuple[float, float]:
    """The seconds from a cold page cache until the result is on disk, and the peak memory in MiB."""
    os.sync()
    for file in source.rglob("*.blk"):
        with file.open("rb") as opened:
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    started, peak_mib = time.monotonic(), work()
    os.sync()
    return time.monotonic() - started, peak_mib


def run(*command: str | Path) -> float:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as child:
        _, status, usage = os.wait4(child.pid, 0)
    assert status == 0, command
    return usage.ru_maxrss / 1024


def in_place(site: Site) -> float:
    site.launch(WEIR_SERVER, "--import")
    until("the import is done", lambda: all(server.listens(server.port) for server in site.servers), (OSError,), pause=0.01, timeout=3600)
    peak_mib = max(server.peak_mib() for server in site.servers)
    site.stop()
    return peak_mib


def comparison_seconds(site: Site) -> float:
    """The server that copies the stream compares it first, and then the others do, at the same time."""
    seconds: dict[str, float] = {server.name: site.report(server)["compared"]["A/S"]["seconds"] for server in site.servers}
    return seconds.pop(site.report(site.servers[0])["streams"]["A/S"]["from"]) + max(seconds.values(), default=0)


def measure(directory: Path, servers: int, sizes: tuple[int, int], mib: int, rounds: int) -> None:
    with Site(directory, os.environ["NATS_SERVERS"].split()[0], servers) as site:
        site.cluster.start()
        count = fill(site, sizes, mib)
        site.stop()
        stores, copy = [site.store(server) for server in site.servers], directory / "copy"
        ways: dict[str, Callable[[], float]] = {
            "cp": lambda: run("cp", "--recursive", "--reflink=never", stores[0] / "jetstream", copy),
            "weir import": lambda: run(WEIR, "import", *stores, "--to", copy),
            "--import": lambda: in_place(site),
        }
        results: dict[str, list[tuple[float, float]]] = {name: [] for name in ways}
        added = []
        for _ in range(rounds):
            for name, work in ways.items():
                results[name].append(timed(directory, work))
                shutil.rmtree(copy, ignore_errors=True)
            added.append(comparison_seconds(site) / (results["--import"][-1][0] - comparison_seconds(site)))
            site.forget_import()
        seconds = {name: statistics.median(result[0] for result in found) for name, found in results.items()}
        cells = [f"{seconds[name]:.2f} s, {seconds['cp'] / seconds[name]:.2f} of cp's rate, {max(r[1] for r in results[name]):.0f} MiB" for name in ways]
        print(f"| R{servers}, {mib} MiB, {count:,} messages | {seconds['cp']:.2f} s | {cells[1]} | {cells[2]} | {statistics.median(added):.0%} |", flush=True)


def main() -> None:
    mib, rounds = (int(text) for text in [*sys.argv[1:], *("2048", "3")[len(sys.argv) - 1 :]])
    print("| Store | cp | weir import | weir-server --import | Added by the comparison |\n|---|---|---|---|---|")
    for servers, sizes in itertools.product((1, 3), SIZES):
        for size in (mib // 4, mib):
            with tempfile.TemporaryDirectory(prefix="weir-import-") as directory:
                measure(Path(directory), servers, sizes, size, rounds)


if __name__ == "__main__":
    main()
