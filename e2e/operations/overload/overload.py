"""Runs generated overload scenarios on Weir and nats-server in memory cgroups, and checks what happens to healthy bystanders."""

import argparse
import itertools
import multiprocessing
import os
import shutil
import sys

from weirkit import clean_up_on_sigterm, limited

import experiment
from deployment import CLUSTER_SIZE, MEMORY_MIB, Programs
from generator import DEFAULT_COUNT, DIMENSIONS, Scenario, generate
from situation import Outcome

WEIR, REFERENCE = "weir", "nats-server"
TARGET_SECONDS = 2


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="e2e/operations/overload/run", description=__doc__)
    add = parser.add_argument
    add("seeds", nargs="*", type=positive, metavar="SEED", help="default: those of --first and --count")
    add("--first", type=positive, default=1, metavar="SEED", help="default: %(default)s")
    add("--count", type=positive, default=DEFAULT_COUNT, metavar="N", help="default: %(default)s")
    add("--list", action="store_true", help="describe the scenarios and exit")
    add("--jobs", type=positive, default=1, metavar="N", help="runs at the same time (default: %(default)s)")
    add("--older", metavar="PROGRAM", help="another weir-server for some members of each cluster; the default topology becomes routes")
    add("--older-member", type=int, choices=range(CLUSTER_SIZE), action="append", help="0 is the overloaded one (default: 1 and 2)")
    add("--reference-memory", type=positive, default=MEMORY_MIB, metavar="MIB", help="nats-server's limit (default: %(default)s)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--benchmark", action="store_true", help="also print the bystanders' worst delay on both servers")
    mode.add_argument("--only", choices=(WEIR, REFERENCE), help="run and judge one server; no loss is excused")
    pins = parser.add_argument_group("dimensions to pin, which the seed otherwise chooses")
    for name, values in DIMENSIONS.items():
        pins.add_argument(f"--{name.replace('_', '-')}", type=type(values[0]), choices=values)
    options = parser.parse_args()
    if options.older_member and not options.older:
        parser.error("--older-member needs --older")
    if options.older and not options.topology:
        options.topology = "routes"
    return options


def find_program(name: str) -> str:
    return os.path.abspath(shutil.which(name) or sys.exit(f"cannot find the program {name}"))


def select_programs(options: argparse.Namespace) -> list[Programs]:
    """The first is the one to judge."""
    selected = []
    if options.only != REFERENCE:
        weir = Programs(WEIR, find_program(os.environ["WEIR_SERVER"]))
        if options.older:
            weir = weir._replace(older=find_program(options.older), older_members=tuple(options.older_member or (1, 2)))
        selected.append(weir)
    if options.only != WEIR:
        selected.append(Programs(REFERENCE, find_program(os.environ["NATS_SERVER"]), is_go=True, memory_mib=options.reference_memory))
    return selected


def is_comparable(outcome: Outcome) -> bool:
    return outcome.is_measured and not outcome.deaths


def faults(outcome: Outcome, reference: Outcome | None = None) -> list[str]:
    """A loss is excused if the same client lost at least as much on a nats-server that got through the scenario."""
    allowed = {name: tally.lost for name, tally in reference.tallies.items()} if reference and is_comparable(reference) else {}
    losses = [
        f"{name}: lost {tally.lost} of {tally.expected} messages" + (f" ({tally.error})" if tally.error else "")
        for name, tally in outcome.tallies.items()
        if not 0 <= tally.lost <= allowed.get(name, 0)
    ]
    return outcome.deaths or outcome.problems + losses


def print_outcome(server: str, outcome: Outcome) -> None:
    verdict = "KILLED" if outcome.deaths else "FAILED" if faults(outcome) else "ok"
    details = "" if outcome.deaths else f"{outcome.peak_mib:4.0f} MiB  {outcome.summary}"
    print(f"  {server:<12}{verdict:<7}{outcome.seconds:4.0f} s {details}".rstrip(), flush=True)
    for line in faults(outcome) + ([f"logs: {outcome.logs}"] if outcome.logs else []):
        print(f"      {line}", flush=True)


def worst_delay(outcome: Outcome) -> tuple[float, str] | None:
    """The seconds and the bystander. A run that broke off has no figure."""
    delays = [(tally.worst_delay, name) for name, tally in outcome.tallies.items() if tally.is_bystander]
    return max(delays, default=None) if is_comparable(outcome) else None


def print_delays(results: list[tuple[Scenario, list[Outcome]]]) -> None:
    print("\nThe bystanders' worst delay in seconds\n")
    print("| Scenario | Weir | nats-server | Difference | Most delayed on Weir |\n|---|--:|--:|--:|---|")
    within = compared = 0
    for scenario, outcomes in results:
        weir, reference = delays = [worst_delay(outcome) for outcome in outcomes]
        losses = [sum(tally.lost for tally in outcome.tallies.values() if tally.is_bystander) for outcome in outcomes]
        cells = [
            f"{delay[0]:.2f}" + (f" ({lost} lost)" if lost else "") if delay else "killed" if outcome.deaths else "failed"
            for outcome, delay, lost in zip(outcomes, delays, losses, strict=True)
        ]
        difference = ""
        if weir and reference:
            difference = f"{weir[0] - reference[0]:+.2f}"
            compared += 1
            within += weir[0] - reference[0] <= TARGET_SECONDS and losses[0] <= losses[1]
        print(f"| {scenario} | {' | '.join(cells)} | {difference} | {weir[1] if weir else ''} |")
    print(f"\n{within} of {compared} within {TARGET_SECONDS} s of nats-server without more loss; {len(results) - compared} not comparable")


def main() -> int:
    options = parse_options()
    pinned = {name: value for name in DIMENSIONS if (value := getattr(options, name))}
    scenarios = [generate(seed, pinned) for seed in options.seeds or range(options.first, options.first + options.count)]
    if options.list:
        print(*scenarios, sep="\n")
        return 0
    clean_up_on_sigterm()
    servers = select_programs(options)
    limited.prepare_machine()

    results: list[tuple[Scenario, list[Outcome]]] = []
    with multiprocessing.get_context("spawn").Pool(options.jobs, maxtasksperchild=1) as pool:
        finished = pool.imap(experiment.run, itertools.product(scenarios, servers))
        pool.close()
        for scenario in scenarios:
            print(scenario, flush=True)
            outcomes = []
            for server in servers:
                outcomes.append(next(finished))
                print_outcome(server.name, outcomes[-1])
            results.append((scenario, outcomes))
        pool.join()
    if options.benchmark:
        print_delays(results)
    print()
    failed = [scenario for scenario, outcomes in results if faults(*outcomes)]
    for scenario, outcomes in results:
        if faults(outcomes[0]):
            print(f"{'failed' if scenario in failed else 'excused, since nats-server loses as much'}: {scenario}")
    print(f"{len(results) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
