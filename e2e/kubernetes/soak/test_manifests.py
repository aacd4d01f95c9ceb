"""The soak runs on the defaults: its manifests set only sizes and destinations."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from soak.documents import for_previous_release, manifest, resources

FILES = sorted(it.stem for it in (Path(__file__).parent / "manifests").glob("*.yaml"))
SIZES = {
    "replicas",
    "resources.requests.cpu",
    "resources.requests.memory",
    "storage.size",
    "jetstream.fileStore",
    "jetstream.archive.after",
    "jetstream.archive.maxCache",
    *(f"namespaceQuotas.{it}" for it in ("namespace", "fileStore", "memoryStore", "streams", "connections")),
}
# Where data, keys and links go, and who is served.
DESTINATIONS = {
    "allowedNamespaces",
    "bootstrap",
    "storage.className",
    "jetstream.domain",
    "jetstream.encryption.secretName",
    *(f"jetstream.archive.{it}" for it in ("bucket", "prefix", "endpoint", "secretName")),
    *(f"leafnodeRemotes.{it}" for it in ("name", "accountRef.name", "urls", "credentialsSecretName")),
}
# They are enabled with {}, so any setting in them has another path.
ENABLED = {"listeners.mqtt", "listeners.leafnode", "tokenLogin.serviceAccounts"}


def fields(value: Any, path: str = "") -> Iterator[str]:
    if isinstance(value, dict) and value:
        for key, inner in value.items():
            yield from fields(inner, f"{path}.{key}" if path else key)
    elif isinstance(value, list) and value:
        for item in value:
            yield from fields(item, path)
    else:
        yield path


def specs(text: str, *kinds: str) -> dict[str, Any]:
    return {"{namespace}/{name}".format(**it["metadata"]): it["spec"] for it in resources(text) if it["kind"] in kinds}


def everything() -> str:
    return "---\n".join(manifest(file, bootstrap="null", memory="256Mi", archive="main", retained=1, name="it") for file in FILES)


def other_settings(text: str) -> dict[str, set[str]]:
    return {name: set(fields(spec)) - SIZES - DESTINATIONS - ENABLED for name, spec in specs(text, "Cluster").items()}


def test_clusters_set_only_sizes_and_destinations() -> None:
    assert other_settings(everything()) == {"messaging/main": set(), "shop/edge": set()}


def test_only_the_leafnode_states_its_replicas() -> None:
    found = specs(everything(), "Cluster", "Stream", "KVBucket", "ObjectStore", "Consumer")
    assert [name for name, spec in found.items() if "replicas" in spec] == ["shop/edge"]


def test_the_previous_release_is_asked_for_todays_defaults() -> None:
    text = for_previous_release(everything())
    assert other_settings(text) == {
        "messaging/main": {"resources.limits.memory", *(f"listeners.{it}.tls.managed" for it in ("client", "mqtt", "leafnode"))},
        "shop/edge": {"listeners.client.tls.managed", "leafnodeRemotes.tls.secretName"},
    }
    stores = specs(text, "Stream", "KVBucket", "ObjectStore")
    assert [name for name, spec in stores.items() if spec.get("replicas") != 3] == ["shop/outbox"]
