"""A Prometheus with the chart's alerts. Debian's build cannot discover pods, so it reads them from a file."""

import json
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

from weirkit import DEADLINE, HOST, Process, free_port, until

INTERVAL_SECONDS = 10


class Prometheus(Process):
    def __init__(self, directory: Path, rules: Path) -> None:
        directory.mkdir()
        self._address = f"{HOST}:{free_port()}"
        self._targets = directory / "targets.json"
        self._opener = build_opener(ProxyHandler({}))
        config = {
            "global": {"scrape_interval": f"{INTERVAL_SECONDS}s", "evaluation_interval": f"{INTERVAL_SECONDS}s"},
            "rule_files": [str(rules)],
            "scrape_configs": [{"job_name": "weir", "file_sd_configs": [{"files": [str(self._targets)]}]}],
        }
        (directory / "prometheus.yaml").write_text(json.dumps(config))
        flags = ["--config.file=prometheus.yaml", "--storage.tsdb.path=data", f"--web.listen-address={self._address}"]
        super().__init__(directory / "prometheus.log", ["prometheus", *flags])

    def start(self, *ports: int) -> None:
        super().start(*ports)
        until("Prometheus is ready", lambda: self.query("vector(1)"), (OSError,))

    def scrape(self, pods: list[Any]) -> None:
        """Sets the targets, with the labels that the chart's monitors give them."""
        targets = []
        for pod in pods:
            metadata, address = pod["metadata"], pod["status"].get("podIP")
            labels = {
                "namespace": metadata["namespace"],
                "pod": metadata["name"],
                "cluster": metadata["labels"].get("weir.dev/cluster", ""),
            }
            for port in pod["spec"]["containers"][0].get("ports", []):
                if address and port["name"] in ("monitor", "metrics"):
                    targets.append({"targets": [f"{address}:{port['containerPort']}"], "labels": labels})
        staged = self._targets.with_suffix(".new")
        staged.write_text(json.dumps(targets))
        staged.replace(self._targets)

    def query(self, expression: str) -> list[tuple[dict[str, str], float]]:
        with self._opener.open(f"http://{self._address}/api/v1/query?{urlencode({'query': expression})}", timeout=DEADLINE) as response:
            return [(it["metric"], float(it["value"][1])) for it in json.load(response)["data"]["result"]]

    def by(self, label: str, expression: str) -> dict[str, float]:
        return {labels[label]: value for labels, value in self.query(expression)}
