"""Loses the Cluster, and restores it as docs/operate/backup-restore.md describes for a shared one."""

import json
import time
from datetime import datetime
from typing import Any

from soak.documents import manifest
from soak.installation import Installation
from soak.kube import PLATFORM, Kube, wait


def wait_for_backup(kube: Kube, after: float) -> Any:
    def schedule() -> Any:
        found = kube.get("wsbak/regular")
        started = found["status"].get("lastSuccessfulTime")
        assert started and datetime.fromisoformat(started).timestamp() > after, found["status"]
        return found

    return wait("a scheduled backup holds the last write", schedule)


def restore(installation: Installation, schedule: Any) -> str:
    kube = installation.kube
    kube.kubectl(f"annotate namespace {PLATFORM} weir.dev/approve=delete-messages")
    kube.kubectl(f"delete namespace {PLATFORM}")

    started = time.monotonic()
    installation.create_namespace()
    _create_restore(kube, "cluster", schedule, passphraseSecretRef=schedule["spec"]["passphraseSecretRef"])
    # The former brokers were full, so the same streams need not fit into the same memory in another order.
    kube.apply(manifest("cluster", bootstrap="{restoreRef: {name: cluster}}", memory="512Mi", archive="restored"))
    status = _wait_for_restore(kube, "cluster")
    installation.wait_until_ready()
    installation.find_services()
    return f"{status['streams']} streams with {status['messages']} messages, ready after {time.monotonic() - started:.0f} s"


def _create_restore(kube: Kube, name: str, schedule: Any, **spec: object) -> None:
    spec |= {"clusterRef": {"name": "main"}, "repository": schedule["spec"]["repository"], "backupId": schedule["status"]["lastBackupId"]}
    kube.apply(
        json.dumps({"apiVersion": "weir.dev/v1", "kind": "Restore", "metadata": {"name": name, "namespace": PLATFORM}, "spec": spec})
    )


def _wait_for_restore(kube: Kube, name: str) -> Any:
    def outcome() -> Any:
        status = kube.get(f"wres/{name}")["status"]
        assert status.get("phase") in ("Completed", "Failed", "AwaitingApproval"), status
        return status

    status = wait(f"the Restore {name} ends", outcome)
    assert status["phase"] == "Completed", status
    return status
