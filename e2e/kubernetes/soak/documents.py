"""The manifests, and what they must spell out for the previous release, whose defaults differ."""

from pathlib import Path
from string import Template
from typing import Any

import yaml  # type: ignore[import-untyped]

S3_ADDRESS = "10.240.0.1:8333"
REPLICAS = 3
# The Account of the leafnode, which has a single broker.
UNREPLICATED_ACCOUNT = "store"


def manifest(file: str, **values: object) -> str:
    # Subjects such as $JS.> are no placeholders.
    return Template((Path(__file__).parent / f"manifests/{file}.yaml").read_text()).safe_substitute(values, s3=f"http://{S3_ADDRESS}")


def resources(text: str) -> list[Any]:
    return list(yaml.safe_load_all(text))


def with_memory_limit(text: str) -> str:
    """A Cluster from before 0.5.0 gets no memory limit by default."""
    found = resources(text)
    for resource in found:
        if compute := resource.get("spec", {}).get("resources"):
            compute["limits"] = {"memory": compute["requests"]["memory"]}
    return str(yaml.safe_dump_all(found))


def for_previous_release(text: str) -> str:
    """Asks for the TLS, the replicas and the memory limit that are defaults now."""
    found = resources(with_memory_limit(text))
    for resource in found:
        spec = resource.get("spec", {})
        if resource["kind"] == "Cluster":
            spec["listeners"] = {name: {"tls": {"managed": True}} for name in ("client", *spec.get("listeners", {}))}
            for remote in spec.get("leafnodeRemotes", []):
                remote["tls"] = {"secretName": remote["credentialsSecretName"]}
        elif resource["kind"] in ("Stream", "KVBucket", "ObjectStore") and spec["accountRef"]["name"] != UNREPLICATED_ACCOUNT:
            spec["replicas"] = REPLICAS
    return str(yaml.safe_dump_all(found))
