"""A Prometheus that runs the chart's rules on a faster clock."""

import json
import re
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from weirkit import HOST, Process

RULES = Path("charts/weir/files/alerts.yaml")
DASHBOARD = Path("charts/weir/files/dashboard.json")
PORT = 9090
SPEED = 12
WAIT_SECONDS_MAX = 30
UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86400}


def get(url: str) -> Any:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
        return json.load(response)


def accelerated(rules: str) -> str:
    def shorten(match: re.Match[str]) -> str:
        seconds = max(1, int(match[2]) * UNITS[match[3]] // SPEED)
        return f"{match[1]}{min(seconds, WAIT_SECONDS_MAX) if match[1] == 'for: ' else seconds}s"

    rules = re.sub(r"(for: |offset |\[)(\d+)([smhd])\b", shorten, rules)
    return re.sub(r"(_age_seconds\) > )(\d+)", lambda match: f"{match[1]}{int(match[2]) // SPEED}", rules)


class Prometheus(Process):
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        (directory / "rules.yaml").write_text(accelerated(RULES.read_text()))
        job = {"job_name": "brokers", "file_sd_configs": [{"files": ["targets-*.json"], "refresh_interval": "1s"}]}
        config = {"global": {"scrape_interval": "2s", "evaluation_interval": "2s"}, "rule_files": ["rules.yaml"], "scrape_configs": [job]}
        (directory / "prometheus.yaml").write_text(json.dumps(config))
        flags = ["--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb", f"--web.listen-address={HOST}:{PORT}"]
        super().__init__(directory / "prometheus.log", ["prometheus", *flags])

    def scrape(self, cluster: str, ports: dict[str, int]) -> None:
        """Replaces the cluster's targets, which have the labels of the chart's PodMonitor."""
        labels = {"namespace": "drills", "cluster": cluster}
        targets = [{"targets": [f"{HOST}:{port}"], "labels": {**labels, "pod": pod}} for pod, port in ports.items()]
        (self.directory / "next").with_suffix(f".{cluster}").write_text(json.dumps(targets))
        (self.directory / "next").with_suffix(f".{cluster}").rename(self.directory / f"targets-{cluster}.json")

    def query(self, expression: str) -> list[Any]:
        return list(get(f"http://{HOST}:{PORT}/api/v1/query?{urllib.parse.urlencode({'query': expression})}")["data"]["result"])

    def firing(self, cluster: str) -> dict[str, str]:
        """The summary of each alert."""
        alerts = get(f"http://{HOST}:{PORT}/api/v1/alerts")["data"]["alerts"]
        own = [alert for alert in alerts if alert["state"] == "firing" and alert["labels"].get("cluster") == cluster]
        return {alert["labels"]["alertname"]: alert["annotations"]["summary"] for alert in own}

    def ever_fired(self, cluster: str) -> set[str]:
        series = self.query(f'count_over_time(ALERTS{{cluster="{cluster}", alertstate="firing"}}[1h])')
        return {one["metric"]["alertname"] for one in series}

    def empty_panels(self, cluster: str) -> set[str]:
        """Runs all queries of the dashboard, and returns the titles of the panels without data."""
        variables = {"$namespace": "drills", "$cluster": cluster, "$__rate_interval": "30s"}

        def has_data(expression: str) -> bool:
            series = self.query(re.sub(r"\$\w+", lambda match: variables[match[0]], expression))
            return any(one["value"][1] != "NaN" for one in series)

        panels = json.loads(DASHBOARD.read_text())["panels"]
        return {panel["title"] for panel in panels for target in panel.get("targets", []) if not has_data(target["expr"])}
