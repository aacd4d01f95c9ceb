"""What happens to the installation under load, and the symptoms that each disruption may cause."""

import logging
import math
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import cycle
from typing import Any

from soak.checks import Disruption, Effect
from soak.clients import REQUEST_SECONDS
from soak.documents import manifest
from soak.installation import Installation, Release
from soak.kube import SCRIPTS, TIMEOUT_SECONDS, run, wait
from soak.load import Load
from soak.prometheus import Prometheus

BROKERS = 3
# The part of a run in which brokers restart. A restart hides a leak, so the rest has none.
RESTARTING_SHARE = 0.45
PAUSE_SECONDS = 60
# A request or a backup that began during the disruption can fail after it.
RECONNECTION = (Effect("ClientError", linger=REQUEST_SECONDS), Effect("BackupFailed", linger=60))
# The leafnode has a single broker, which may be on the node.
NODE_OUTAGE = (*RECONNECTION, Effect("WeirClusterUnavailable", 60, {"cluster": "edge"}))
log = logging.getLogger(__name__)


class Disruptions:
    def __init__(self, installation: Installation, load: Load, prometheus: Prometheus, seed: int) -> None:
        self.installation, self.kube, self.load, self.prometheus = installation, installation.kube, load, prometheus
        self.history: list[Disruption] = []
        self.last_restart = math.inf
        self._unplanned_restarts = 0
        self._random = random.Random(seed)

    def repeat(self, start: float, seconds: float) -> str:
        """The first round is always complete, even if that takes longer."""
        restarting = [self.drain_node, self.fail_node]
        gentle = [self.change_resources, self.renew_certificates]
        first = [*restarting, *gentle, self.rotate_route_ca]
        self._random.shuffle(first)
        for disrupt in first:
            disrupt()
        for disrupt in cycle([self.resize_brokers, *first]):
            if not self._pause(start + RESTARTING_SHARE * seconds):
                break
            disrupt()
        self.last_restart, containers = time.time(), self._containers()
        for disrupt in cycle(gentle):
            if not self._pause(start + seconds):
                break
            disrupt()
        self._unplanned_restarts = len(containers - self._containers())
        return f"{len(self.history)} disruptions in {(time.time() - start) / 60:.0f} minutes"

    def check_restarts(self) -> str:
        assert not self._unplanned_restarts, f"{self._unplanned_restarts} of the brokers restarted without a cause"
        return "none occurred"

    def _pause(self, end: float) -> bool:
        """Lets the load run undisturbed. Returns whether time remains."""
        time.sleep(max(0, min(PAUSE_SECONDS, end - time.time())))
        self.load.wait_for_progress()
        return time.time() < end

    @contextmanager
    def _disruption(self, name: str, *effects: Effect) -> Iterator[None]:
        log.info("%s", name)
        self.history.append(disruption := Disruption(name, effects, time.time()))
        yield
        self.installation.wait_until_ready()
        self.load.wait_for_progress()
        disruption.end = time.time()
        self.load.audit()

    def _containers(self) -> set[str]:
        return {it["containerID"] for pod in self.kube.brokers() for it in pod["status"].get("containerStatuses", []) if it["ready"]}

    def _wait_for_replacement(self, before: set[str]) -> None:
        wait("all brokers have restarted", lambda: len(self._containers() - before) == BROKERS)

    def _on_all_brokers(self, expression: str) -> list[tuple[dict[str, str], float]]:
        def samples() -> Any:
            found = self.prometheus.query(f'({expression}) and on (instance) up{{cluster="main"}} == 1')
            assert len({labels["pod"] for labels, _ in found}) == len(found) == BROKERS, found
            return found

        return list(wait(f"all brokers report {expression}", samples))

    def _version(self) -> str:
        _, level = self._on_all_brokers("weir_feature_level == weir_feature_level_supported")[0]
        versions = {labels["version"] for labels, _ in self._on_all_brokers("weir_build_info")}
        return f"{' and '.join(versions)} at feature level {level:.0f}"

    def _archive_and_back_up(self) -> None:
        self.load.wait_for_progress()
        self._on_all_brokers("weir_archive_segments > 0")
        self.kube.apply(manifest("backups"))
        wait("a backup exists", lambda: self.kube.get("wsbak/regular")["status"].get("lastBackupId"))

    def _verify_backups(self) -> None:
        self.kube.patch("wsbak/regular", verifyRestoreEvery="10m")

    def begin(self) -> str:
        """Takes the place of the upgrade in a fresh installation."""
        self._archive_and_back_up()
        self._verify_backups()
        return f"brokers run {self._version()}"

    def upgrade(self, release: Release) -> str:
        # The new release has to continue the old one's archive and series of backups.
        self._archive_and_back_up()
        before, containers = self._version(), self._containers()
        with self._disruption("upgrade", *RECONNECTION):
            started = time.time()
            self.installation.install_chart(release)
            self._wait_for_replacement(containers)
            self._on_all_brokers(f"timestamp(weir_server_uptime_seconds) - weir_server_uptime_seconds > {started}")
            after = self._version()
            self.installation.adopt_defaults()
        # Not earlier, because 0.3.0 fails the verification of a backup whose ephemeral consumers have expired.
        self._verify_backups()
        images = {pod["spec"]["containers"][0]["image"] for pod in self.kube.brokers()}
        assert images == {release.image}, f"the brokers run {images}"
        return f"brokers went from {before} to {after}"

    def fill_memory(self) -> str:
        account = self.kube.get("wacc/cache", "cache")["status"]["publicKey"]
        # The tenant keeps the memory. The other alert looks back for ten minutes.
        effects = Effect("WeirMemoryNearlyFull", math.inf, {"cluster": "main"}), Effect("WeirWorkRefused", 11 * 60, {"account": account})
        with self._disruption("fill memory", *effects):
            self.load.fill_memory()
            shares = self._on_all_brokers("weir_memory_used_bytes / weir_memory_limit_bytes > 0.7")
            # This also shows that alerts can fire at all.
            wait("the refusal raises an alert", lambda: self.prometheus.query(f'ALERTS{{alertname="WeirWorkRefused",account="{account}"}}'))
        return f"a tenant was refused, with at least {min(share for _, share in shares):.0%} of each broker's pool in use"

    def drain_node(self) -> None:
        node = self._random.choice(self.kube.brokers())["spec"]["nodeName"]
        with self._disruption(f"drain {node}", *NODE_OUTAGE):
            self.kube.kubectl(f"drain {node} --delete-emptydir-data")
            self.load.wait_for_progress()
            self.kube.kubectl(f"uncordon {node}")
            wait("the broker is back", lambda: len(self._containers()) == BROKERS)

    def fail_node(self) -> None:
        stream = self._random.choice(["ORDERS", "JOBS", "KV_stock", "$MQTT_state"])
        leader = min(wait(f"{stream} has a leader", lambda: self.prometheus.by("pod", f'weir_raft_leader{{stream="{stream}"}} == 1')))
        node, containers = self.kube.get(f"pod/{leader}")["spec"]["nodeName"], self._containers()
        has_leafnode = self.kube.get("pod/edge-0", "shop")["spec"]["nodeName"] == node
        # The operator's requests fail until Kubernetes notices the loss, and that alert looks back for 15 minutes.
        effects = Effect("ContainerExit", 60, {"node": node, "reason": "Unknown"}), Effect("WeirReconciliationsFail", 16 * 60)
        with self._disruption(f"fail {node}", *NODE_OUTAGE, *effects):
            run(SCRIPTS / "node", "down", node[1:])
            try:
                self.kube.kubectl(f"wait --for condition=Ready=Unknown --timeout {TIMEOUT_SECONDS}s node/{node}")
                self.load.wait_for_progress(without="sales" if has_leafnode else "")
            finally:
                run(SCRIPTS / "node", "up", node[1:])
            wait("the broker is back", lambda: self._containers() - containers)

    def resize_brokers(self) -> None:
        containers, step = self._containers(), len(self.history)
        with self._disruption("resize brokers", *RECONNECTION):
            self.kube.patch("wcl/main", resources={"requests": {"cpu": f"{500 + step}m"}}, storage={"size": f"{2 + step}Gi"})
            self._wait_for_replacement(containers)

    def change_resources(self) -> None:
        step = len(self.history)
        temporary = manifest("temporary", name=f"temporary-{step}")
        with self._disruption("change resources"):
            self.kube.apply(temporary)
            self.kube.patch("wcl/main", limits={"maxConnections": 10_000 + step})
            self.kube.patch("wacc/shop", "shop", rateLimits={"messages": 5000 + step})
            self.kube.patch("wstr/orders", "shop", limits={"maxAge": f"{30 + step}d"})
            self.kube.patch("wkv/stock", "shop", history=8, description=f"step {step}")
            self.kube.patch("wcon/jobs-worker", "plant", ack={"maxPending": 500 + step})
            self.installation.wait_until_ready()
            self.kube.kubectl("delete -f -", namespace="shop", stdin=temporary)

    @contextmanager
    def _new_certificates(self, *listeners: str) -> Iterator[None]:
        metrics = [f'weir_tls_certificate_not_after_seconds{{listener="{it}"}}' for it in listeners]
        expiries = {metric: max(value for _, value in self._on_all_brokers(metric)) for metric in metrics}
        containers = self._containers()
        yield
        for metric, expiry in expiries.items():
            self._on_all_brokers(f"{metric} > {expiry}")
        assert self._containers() == containers, "a new certificate restarted a broker"

    def renew_certificates(self) -> None:
        with self._disruption("renew certificates"), self._new_certificates("client", "mqtt", "leafnode"):
            self.installation.renew_certificate()

    def rotate_route_ca(self) -> None:
        with self._disruption("rotate the route CA", *RECONNECTION), self._new_certificates("cluster"):
            self.kube.kubectl(f"annotate --overwrite wcl/main weir.dev/rotate-route-ca={len(self.history)}")
