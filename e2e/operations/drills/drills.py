"""Runs the named drills, or all. See README.md."""

import json
import re
import shutil
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from weirkit import clean_up_on_sigterm, until

from application import acknowledge, publish
from drill_rig import Rig
from incidents import INCIDENTS, Incident
from monitoring import PORT, Prometheus
from routine import OPERATIONS

DRILLS_AT_ONCE = 10
FIRST_PORT, PORTS_PER_DRILL = 4300, 10
# Seconds for an alert or a finding to begin or end.
DEADLINE = 240
PANELS_WITH_DATA = {"Publish to acknowledgement", "Stored to delivered", "API requests", "Messages by account", "Time without an ack"}
ACCOUNT_KEY = re.compile(r"\bA[A-Z2-7]{55}\b")


def run_incident(name: str, incident: Incident, rig: Rig, prometheus: Prometheus) -> None:
    def is_scraped() -> bool:
        return len(prometheus.query(f'weir_build_info{{cluster="{name}"}}')) == incident.brokers

    def is_named_first() -> bool:
        first = rig.doctor()[:1]
        return bool(first) and first[0]["check"] == incident.check and incident.evidence in json.dumps(first)

    rig.on_start = lambda: until("Prometheus scrapes the brokers", is_scraped, pause=1)
    course = incident.course(rig)
    next(course)
    summary = until(f"{incident.alert} fires", lambda: prometheus.firing(name).get(incident.alert), pause=1, timeout=DEADLINE)
    assert not ACCOUNT_KEY.search(summary), summary
    until(f"weir doctor names {incident.check} first", is_named_first, timeout=DEADLINE)
    next(course, None)
    until("the alerts end", lambda: not prometheus.firing(name), pause=1, timeout=DEADLINE)
    until("the findings end", lambda: not rig.doctor(), timeout=DEADLINE)


def run_routine(name: str, rig: Rig, prometheus: Prometheus) -> None:
    rig.add_consumer(ack={"wait": "5s"})
    rig.start()
    rig.run(publish)
    rig.run(acknowledge, pause=0)
    with ThreadPoolExecutor(1) as pool:
        operation = pool.submit(OPERATIONS[name], rig)
        while not operation.done():
            findings = rig.doctor()
            assert not findings, findings
        operation.result()
    assert not (empty := prometheus.empty_panels(name) & PANELS_WITH_DATA), empty
    assert not prometheus.ever_fired(name), prometheus.ever_fired(name)


def run(number: int, name: str, directory: Path, prometheus: Prometheus) -> bool:
    started, incident = time.monotonic(), INCIDENTS.get(name)
    rig = Rig(directory / name, FIRST_PORT + number * PORTS_PER_DRILL, incident.brokers if incident else 3)
    prometheus.scrape(name, rig.monitors)
    try:
        with rig:
            if incident:
                run_incident(name, incident, rig, prometheus)
            else:
                run_routine(name, rig, prometheus)
    except (AssertionError, OSError, RuntimeError, KeyError, ValueError):
        print(f"FAILED {name}; see {rig.directory}\nalerts: {prometheus.firing(name)}\n{traceback.format_exc(-2)}", flush=True)
        return False
    finally:
        prometheus.scrape(name, {})
    print(f"ok     {name} ({time.monotonic() - started:.0f} s)", flush=True)
    return True


def main() -> int:
    known = [*INCIDENTS, *OPERATIONS]
    names = sys.argv[1:] or known
    if unknown := set(names) - set(known):
        print(f"unknown drills: {', '.join(unknown)}; choose from: {' '.join(known)}", file=sys.stderr)
        return 2
    clean_up_on_sigterm()
    directory = Path(tempfile.mkdtemp(prefix="weir-drills-"))
    with Prometheus(directory) as prometheus, ThreadPoolExecutor(DRILLS_AT_ONCE) as pool:
        prometheus.start(PORT)
        passed = list(pool.map(lambda number, name: run(number, name, directory, prometheus), range(len(names)), names))
    print(f"{sum(passed)} of {len(passed)} drills passed")
    if all(passed):
        shutil.rmtree(directory)
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
