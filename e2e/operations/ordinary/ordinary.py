"""Runs ordinary workloads on Weir and nats-server, and overuse on Weir, in memory cgroups."""

import argparse
import fnmatch
import itertools
import json
import os
import shutil
import sys

from weirkit import clean_up_on_sigterm, limited, output, sample

import trial
from brokers import Cell
from trial import COUNTED, REFERENCE, WEIR, Result, Workload

MEMORY_MIB, BROKERS, DISKS = (256, 1024), (1, 3), ("fast", "slow")
# Here Weir has to complete everything, so that a workload that no server can complete does not pass unnoticed.
EASIEST_CELLS = [Cell(1024, brokers, "fast") for brokers in BROKERS]
MIN_OPEN_FILES = 12_000
ROW = "{:<30} {:<15} {:<12} {:<8} {:>8} {:>9}  {}"


def parse_options(catalog: list[Workload]) -> tuple[argparse.Namespace, list[Workload]]:
    parser = argparse.ArgumentParser(prog="e2e/operations/ordinary/run", description=__doc__)
    parser.add_argument("patterns", nargs="*", metavar="WORKLOAD", help="a name, a glob, or the group ordinary or overuse (default: all)")
    parser.add_argument("--list", action="store_true", help="describe the workloads and exit")
    parser.add_argument("--memory", type=int, choices=MEMORY_MIB, help="each broker's limit in MiB (default: both)")
    parser.add_argument("--brokers", type=int, choices=BROKERS, help="default: both")
    parser.add_argument("--disk", choices=DISKS, help="slow adds 10 ms to each fsync (default: both)")
    parser.add_argument(
        "--reference",
        choices=("on-failure", "always", "never", "only"),
        default="on-failure",
        help="when to run nats-server (default: where Weir fails)",
    )
    parser.add_argument("--heap", action="store_true", help="run Weir with a counting allocator, and fail if much of its heap is uncharged")
    parser.add_argument("--timeout-factor", type=int, default=1, metavar="N", help="multiplies the clients' timeouts, for a busy machine")
    options = parser.parse_args()
    if options.timeout_factor < 1:
        parser.error("--timeout-factor must be at least 1")
    selected = set()
    for pattern in options.patterns or ["*"]:
        matches = [workload for workload in catalog if workload.group == pattern or fnmatch.fnmatchcase(workload.name, pattern)]
        if not matches:
            parser.error(f"no workload matches '{pattern}'; see --list")
        selected.update(matches)
    return options, [workload for workload in catalog if workload in selected]


def select_cells(options: argparse.Namespace) -> list[Cell]:
    memories = [options.memory] if options.memory else MEMORY_MIB
    counts = [options.brokers] if options.brokers else BROKERS
    disks = [options.disk] if options.disk else DISKS
    return [Cell(*values) for values in itertools.product(memories, counts, disks)]


def prepare_machine(options: argparse.Namespace) -> None:
    servers = [COUNTED] if options.heap else {"only": [REFERENCE], "never": [WEIR]}.get(options.reference, [WEIR, REFERENCE])
    programs = [os.environ[trial.PROGRAM_VARIABLES[server]] for server in servers] + [os.environ["NATS"], "openssl"]
    for program in programs + ([] if options.disk == "fast" else ["strace"]):
        if not shutil.which(program):
            sys.exit(f"cannot find the program {program}")
    limited.raise_open_files(MIN_OPEN_FILES)
    limited.prepare_machine()


def run_and_print(workload: Workload, server: str, cell: Cell, timeout_factor: int) -> Result:
    result = trial.run(workload, server, cell, timeout_factor)
    outcome = "ok" if result.completed else "KILLED" if result.broker_died else "FAILED"
    row = ROW.format(workload.name, str(cell), server, outcome, f"{result.seconds:.1f}", f"{result.peak_mib:.0f}", result.detail)
    print(row.rstrip(), flush=True)
    return result


def judge(workload: Workload, cell: Cell, options: argparse.Namespace) -> str:
    """`passed`, `failed`, or `excused` if nats-server fails too and Weir's brokers survive."""
    if options.heap:
        return "passed" if run_and_print(workload, COUNTED, cell, options.timeout_factor).completed else "failed"
    if options.reference == "only":
        return "passed" if run_and_print(workload, REFERENCE, cell, options.timeout_factor).completed else "failed"
    weir = run_and_print(workload, WEIR, cell, options.timeout_factor)
    if workload.group == "ordinary" and (options.reference == "always" or (options.reference == "on-failure" and not weir.completed)):
        reference = run_and_print(workload, REFERENCE, cell, options.timeout_factor)
        if not (weir.completed or reference.completed or weir.broker_died or cell in EASIEST_CELLS):
            return "excused"
    return "passed" if weir.completed else "failed"


def main() -> int:
    clean_up_on_sigterm()
    options, workloads = parse_options([Workload(**fields) for fields in json.loads(output(os.environ["WORKLOADS"], "-list"))])
    if options.list:
        for workload in workloads:
            print(f"{workload.name:<30} {workload.summary}")
        return 0
    runs = [
        (workload, cell)
        for cell, workload in itertools.product(select_cells(options), workloads)
        if (cell.brokers > 1 or not workload.needs_cluster) and (workload.group == "ordinary" or options.reference != "only")
    ]
    if not runs:
        sys.exit("none of these workloads runs with these options")
    prepare_machine(options)

    print(ROW.format("workload", "cell", "server", "outcome", "seconds", "peak MiB", "").rstrip(), flush=True)
    verdicts: dict[str, list[str]] = {"passed": [], "excused": [], "failed": []}
    for workload, cell in sample(runs, 3):
        verdicts[judge(workload, cell, options)].append(f"{workload.name} in {cell}")
    print()
    for name in verdicts["excused"]:
        print(f"excused, since nats-server fails too: {name}")
    for name in verdicts["failed"]:
        print(f"failed: {name}")
    print(", ".join(f"{len(names)} {verdict}" for verdict, names in verdicts.items()))
    return 1 if verdicts["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
