"""Runs each scenario on a fresh Weir and a fresh reference server, and prints where their observations differ."""

import difflib
import sys
import traceback
from pprint import pformat

from weirkit import clean_up_on_sigterm

from mqtt_rig import serve
from scenarios import COMMON, VERSION_5, WITH_NATS, Scenario

COMPARISONS = [("mosquitto", "5", COMMON + VERSION_5), ("nats-server", "311", COMMON + WITH_NATS)]


def observe(scenario: Scenario, name: str, version: str) -> list[str]:
    with serve(name, version) as server:
        return pformat(list(scenario(server)), width=200).splitlines()


def agrees(scenario: Scenario, reference: str, version: str) -> bool:
    try:
        expected, observed = (observe(scenario, name, version) for name in (reference, "weir"))
    except Exception:  # noqa: BLE001 - the other scenarios still run
        traceback.print_exc(file=sys.stdout)
        return False
    for line in difflib.unified_diff(expected, observed, reference, "weir", lineterm=""):
        print(line)
    return expected == observed


def main(chosen: list[str]) -> int:
    names = [scenario.__name__ for scenario in COMMON + VERSION_5 + WITH_NATS]
    if unknown := [name for name in chosen if name not in names]:
        print(f"unknown scenario {unknown[0]!r}; choose from: {' '.join(names)}", file=sys.stderr)
        return 2
    clean_up_on_sigterm()
    failures = 0
    for reference, version, scenarios in COMPARISONS:
        for scenario in scenarios:
            if scenario.__name__ in (chosen or names):
                is_same = agrees(scenario, reference, version)
                print(f"{'ok' if is_same else 'FAILED':7}{scenario.__name__} against {reference}", flush=True)
                failures += not is_same
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
