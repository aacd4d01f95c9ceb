"""Samples the use of resources, and records alerts, container exits, backups and logs."""

import logging
import threading
import time
from collections import defaultdict
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Any, Self

from weirkit import Process

from soak.checks import Series, Symptom
from soak.kube import Kube
from soak.prometheus import INTERVAL_SECONDS, Prometheus
from soak.storage import BUCKETS, Storage

MIB = 2**20
MEMORY, DESCRIPTORS, TASKS, DISK, BUCKET = "Anonymous memory (MiB)", "Descriptors", "Tasks", "Disk (MiB)", "Buckets (MiB)"
# The growth that still counts as level. Volumes and buckets change by whole segments, of up to 16 MiB.
TOLERANCES = {MEMORY: 8, DESCRIPTORS: 10, TASKS: 10, DISK: 32, BUCKET: 32}
log = logging.getLogger(__name__)


def disk_use(directory: Path) -> int:
    """Stores have sparse files and hard links, and change while they are listed."""
    blocks = {}
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError):
            status = path.stat()
            blocks[status.st_ino] = status.st_blocks
    return 512 * sum(blocks.values())


class Observer:
    def __init__(self, kube: Kube, prometheus: Prometheus, storage: Storage, logs: Path) -> None:
        self.kube, self.prometheus, self.storage, self.logs = kube, prometheus, storage, logs
        self.series: dict[str, dict[str, Series]] = {name: defaultdict(list) for name in TOLERANCES}
        self.sample_times: list[float] = []
        self.alerts: list[Symptom] = []
        self.crashes: dict[str, Symptom] = {}
        # The last status of each Backup.
        self.backups: dict[str, Any] = {}
        self._log_readers: dict[str, Process] = {}
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Self:
        self.logs.mkdir()
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()
        for reader in self._log_readers.values():
            reader.kill()

    def _run(self) -> None:
        while not self._stopping.is_set():
            try:
                self._sample()
            except Exception:
                # A gap in `sample_times` fails the run.
                log.exception("a sample failed")
            self._stopping.wait(INTERVAL_SECONDS)

    def _add(self, resource: str, line: str, value: float) -> None:
        self.series[resource][line].append((time.time(), value))

    def _sample(self) -> None:
        objects = defaultdict(list)
        for item in self.kube.get("pods,pv,wbak --all-namespaces")["items"]:
            if item["metadata"].get("namespace") != "kube-system":
                objects[item["kind"]].append(item)
        self.prometheus.scrape(objects["Pod"])
        self._sample_pods(objects["Pod"])
        self.backups |= {it["metadata"]["name"]: it["status"] for it in objects["Backup"]}
        for volume in objects["PersistentVolume"]:
            with suppress(FileNotFoundError):
                self._add(
                    DISK, volume["spec"]["claimRef"]["name"].removeprefix("data-"), disk_use(Path(volume["spec"]["local"]["path"])) / MIB
                )
        for bucket in BUCKETS:
            self._add(BUCKET, bucket, self.storage.size(bucket) / MIB)
        tasks = self.prometheus.by("pod", "max by (pod) (sum by (pod, instance) (weir_tasks))")
        for pod, count in tasks.items():
            self._add(TASKS, pod, count)
        for pod in self.prometheus.by("pod", "weir_panics_total > 0"):
            self.crashes.setdefault(pod, Symptom("Panic", time.time(), {"pod": pod}))
        for labels, _ in self.prometheus.query('max without (alertstate, instance, job) (ALERTS{alertstate="firing"})'):
            self.alerts.append(Symptom(labels.pop("alertname"), time.time(), labels))
        if tasks:
            self.sample_times.append(time.time())

    def _sample_pods(self, pods: list[Any]) -> None:
        running = {}
        for pod in pods:
            name = pod["metadata"]["name"]
            for container in pod["status"].get("containerStatuses", []):
                identity = container.get("containerID", "").rpartition("/")[2]
                if identity and "waiting" not in container["state"] and identity not in self._log_readers:
                    command = self.kube.command(f"logs --follow {name}", pod["metadata"]["namespace"])
                    self._log_readers[identity] = Process(self.logs / f"{name}.log", command)
                    self._log_readers[identity].start()
                # A Job's outcome is in its Backup.
                if "job-name" in pod["metadata"]["labels"]:
                    continue
                if "running" in container["state"]:
                    running[identity] = name
                if ended := container["lastState"].get("terminated"):
                    labels = {"pod": name, "node": pod["spec"]["nodeName"], "reason": ended["reason"]}
                    self.crashes.setdefault(ended.get("containerID", name), Symptom("ContainerExit", time.time(), labels))
        self._sample_processes(running)

    def _sample_processes(self, pods_by_container: dict[str, str]) -> None:
        """The operator has no metrics of its process, but all containers run on this machine."""
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(FileNotFoundError, ProcessLookupError):
                groups = (process / "cgroup").read_text()
                for container, pod in pods_by_container.items():
                    if container in groups and (resident := (process / "status").read_text().partition("RssAnon:")[2]):
                        self._add(MEMORY, pod, int(resident.split()[0]) / 1024)
                        self._add(DESCRIPTORS, pod, len(list((process / "fd").iterdir())))

    def failed_backups(self) -> list[Symptom]:
        return [
            Symptom("BackupFailed", datetime.fromisoformat(status["completionTime"]).timestamp(), {"backup": name})
            for name, status in self.backups.items()
            if status.get("phase") == "Failed"
        ]
