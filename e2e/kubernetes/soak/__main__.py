"""Runs the soak on the local cluster. `e2e/kubernetes/run --suite soak` starts it, and passes the required options."""

import argparse
import json
import logging
import os
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import asdict
from functools import partial
from pathlib import Path

from weirkit import clean_up_on_sigterm

from soak import recovery
from soak.checks import Symptom, check_causes, check_level, check_observed, check_proofs, rebalancings
from soak.clients import REQUEST_SECONDS
from soak.disruptions import Disruptions
from soak.installation import Installation, Release
from soak.kube import Kube
from soak.load import Load
from soak.names import resolving
from soak.observer import TOLERANCES, Observer
from soak.plots import plot
from soak.prometheus import Prometheus
from soak.report import Report, table
from soak.storage import Storage
from soak.workloads import RETENTION_SECONDS

# A run of this length fails unless it shows that resources level off.
FULL_MINUTES = 90
# Below these, the first segment takes too long to fill. Above them, the streams outgrow the shop's fileStore.
RATES = range(5, 31)


class Soak:
    def __init__(self, options: argparse.Namespace, installation: Installation, load: Load, observer: Observer) -> None:
        self.options, self.installation, self.load, self.observer = options, installation, load, observer
        self.disruptions = Disruptions(installation, load, observer.prometheus, options.seed)
        self.start = self.end = time.time()

    def run(self, release: Release, directory: Path) -> bool:
        steps: dict[str, Callable[[], str]] = {}
        if self.options.fresh:
            steps["A new installation archives and backs up under load"] = self.disruptions.begin
        else:
            steps["The previous release is upgraded under load"] = partial(self.disruptions.upgrade, release)
        steps |= {
            "The brokers reach their memory limit": self.disruptions.fill_memory,
            "All workloads continue through every disruption": partial(self.disruptions.repeat, self.start, 60 * self.options.minutes),
            "No acknowledged write is lost or reordered": self._finish_load,
        }
        observations = {
            "Every alert has a cause": lambda: self._check_symptoms(self.observer.alerts),
            "Every container exit has a cause, and no broker panics": lambda: self._check_symptoms(list(self.observer.crashes.values())),
            "Every failed backup has a cause": self._check_backups,
            "Every client error has a cause": self._check_client_errors,
        }
        levels = {f"Levels off: {resource}": partial(self._check_level, resource) for resource in TOLERANCES}
        restores, stays_up = "The last backup restores", "No broker restarts after the planned restarts"
        claims = [*steps, restores, stays_up, *observations]
        report = Report([*claims, *levels]) if self.options.minutes >= FULL_MINUTES else Report(claims, optional=list(levels))
        try:
            with self.observer:
                try:
                    is_complete = all(report.check(claim, step) for claim, step in steps.items())
                finally:
                    self.end = self.load.stop_time or time.time()
            for claim, check in (observations | levels if is_complete else observations).items():
                report.check(claim, check)
            if is_complete:
                report.check(stays_up, self.disruptions.check_restarts)
                save_state(self.installation.kube, directory / "before-restore.yaml")
                # A second observer, only for the logs: the Cluster's deletion is no part of the measurements.
                with Observer(self.installation.kube, self.observer.prometheus, self.observer.storage, directory / "restore-logs"):
                    report.check(restores, self._restore)
        finally:
            self._write(report, directory)
        return report.passed

    def _finish_load(self) -> str:
        self.load.finish()
        self.load.verify()
        return "see the workloads"

    def _restore(self) -> str:
        assert self.load.finish_time
        summary = recovery.restore(self.installation, recovery.wait_for_backup(self.installation.kube, self.load.finish_time))
        self.load.verify()
        return summary

    def _client_errors(self) -> list[Symptom]:
        return [error for workload in self.load.workloads for error in workload.errors]

    def _check_client_errors(self) -> str:
        logs = (file.read_text() for file in self.observer.logs.glob("main-*.log"))
        handovers = rebalancings(logs, self.disruptions.last_restart, REQUEST_SECONDS)
        return check_causes(self._client_errors(), [*handovers, *self.disruptions.history])

    def _check_symptoms(self, symptoms: list[Symptom]) -> str:
        check_observed("the cluster", self.observer.sample_times, self.start, self.end)
        return check_causes(symptoms, self.disruptions.history)

    def _check_backups(self) -> str:
        check_proofs(file.read_text() for name in self.observer.backups for file in self.observer.logs.glob(f"{name}-*.log"))
        good = [it for it in self.observer.backups.values() if it.get("phase") == "Completed"]
        assert any(it.get("verified") for it in good), "no backup was verified"
        failures = self._check_symptoms(self.observer.failed_backups())
        return f"{failures}; {len(good)} completed, {sum(it.get('verified', False) for it in good)} of them with verifyRestore"

    def _check_level(self, resource: str) -> str:
        return check_level(self.observer.series[resource], self.disruptions.last_restart, self.end, TOLERANCES[resource])

    def _write(self, report: Report, directory: Path) -> None:
        history = self.disruptions.history
        workloads = [
            (it.name, it.acknowledged, it.deliveries.repeats if it.deliveries else "", len(it.errors), f"{it.longest_write:.1f}")
            for it in self.load.workloads
        ]
        timeline = [(it.name, f"{(it.start - self.start) / 60:.1f}", f"{min(it.end, self.end) - it.start:.0f}") for it in history]
        parts = [
            f"{(self.end - self.start) / 60:.1f} minutes of load at rate {self.options.rate}, with seed {self.options.seed}.\n",
            str(report),
            table(["Workload", "Acknowledged", "Repeated deliveries", "Errors", "Longest write (s)"], workloads),
            table(["Disruption", "Minute", "Seconds"], timeline),
        ]
        (directory / "report.md").write_text("\n".join(parts))
        print(*parts, sep="\n", flush=True)
        symptoms = [*self.observer.alerts, *self.observer.crashes.values(), *self._client_errors()]
        samples = {"series": self.observer.series, "symptoms": [asdict(it) for it in symptoms], "backups": self.observer.backups}
        (directory / "samples.json").write_text(json.dumps(samples))
        plot(directory / "resources.png", self.observer.series, history, self.start, self.end)


def save_state(kube: Kube, file: Path) -> None:
    file.write_text(kube.kubectl("get weir,pods,events --all-namespaces -o yaml"))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="soak", description=__doc__)
    parser.add_argument("--minutes", type=int, default=FULL_MINUTES, help="of load, at least (default: %(default)s)")
    parser.add_argument("--rate", type=int, default=20, choices=RATES, metavar="N", help="writes a second (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=os.environ.get("WEIR_SEED") or 1, help="orders the disruptions and picks their nodes")
    parser.add_argument("--fresh", action="store_true", help="install this release, instead of upgrading the previous one")
    parser.add_argument("--image", required=True)
    parser.add_argument("--released-image", required=True, help="ignored with --fresh")
    for name in ("--kubeconfig", "--chart", "--released-chart", "--evidence"):
        parser.add_argument(name, required=True, type=lambda path: Path(path).resolve())
    return parser.parse_args()


def configure_logging(file: Path) -> None:
    console = logging.StreamHandler()
    console.setLevel(logging.INFO)
    logging.basicConfig(format="%(asctime)s %(message)s", handlers=[console, logging.FileHandler(file)], level=logging.ERROR)
    logging.getLogger("soak").setLevel(logging.DEBUG)


def main() -> bool:
    options = parse_options()
    directory = options.evidence / time.strftime("%Y%m%d-%H%M%S")
    directory.mkdir(parents=True)
    print(f"The report, plots and logs go to {directory}", flush=True)
    configure_logging(directory / "soak.log")
    clean_up_on_sigterm()
    kube = Kube(options.kubeconfig)
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        storage = stack.enter_context(Storage(scratch / "s3", directory / "s3.log"))
        storage.start()
        storage.create_buckets()
        stack.callback(save_state, kube, directory / "final.yaml")
        installation = Installation(kube, scratch, storage.secret, options.rate * RETENTION_SECONDS)
        release = Release(options.image, options.chart)
        previous = Release(options.released_image, options.released_chart)
        installation.install(release if options.fresh else previous, is_previous=not options.fresh)
        stack.enter_context(resolving(installation.addresses))
        prometheus = stack.enter_context(Prometheus(directory / "prometheus", options.chart / "files/alerts.yaml"))
        prometheus.start()
        load = stack.enter_context(Load(installation.login, options.rate))
        soak = Soak(options, installation, load, Observer(kube, prometheus, storage, directory / "logs"))
        return soak.run(release, directory)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
