"""The chart, the Cluster and its tenants, with the keys that an administrator keeps outside Kubernetes."""

import json
import secrets
import ssl
import time
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from soak.clients import Login
from soak.documents import for_previous_release, manifest, with_memory_limit
from soak.kube import PLATFORM, Kube, assert_condition, wait

TENANTS = ("shop", "plant", "cache")
KINDS = "wcl,wacc,wusr,wstr,wcon,wkv,wobj"
TOKEN_RENEWAL_SECONDS = 600
USERS = ("shop/app", "shop/till", "shop/visitor", "plant/app", "plant/device", "cache/app")


@dataclass(frozen=True)
class Release:
    image: str
    chart: Path


def _login(url: str, authority: str, credentials: dict[str, str]) -> Login:
    parts = urlsplit(url)
    assert parts.scheme in ("tls", "mqtts") and parts.hostname and parts.port, f"a Secret has the URL {url}"
    return Login(parts.hostname, parts.port, ssl.create_default_context(cadata=authority), credentials)


class Installation:
    def __init__(self, kube: Kube, directory: Path, s3_secret: dict[str, str], retained: int) -> None:
        self.kube, self.directory = kube, directory
        self._cluster = manifest("cluster", bootstrap="null", memory="256Mi", archive="main")
        self._tenants = [manifest(file, retained=retained) for file in (*TENANTS, "edge")]
        self._secrets = {"s3": s3_secret, "passphrase": {"passphrase": secrets.token_hex()}}
        # The address of each Service, by its DNS name.
        self.addresses: dict[str, str] = {}
        self._users: dict[str, dict[str, str]] = {}
        self._token, self._token_time = "", 0.0

    def install(self, release: Release, is_previous: bool) -> None:
        self._replicate_dns()
        self.install_chart(release)
        for tenant in TENANTS:
            self.kube.kubectl(f"create namespace {tenant}")
        self.create_namespace()
        self.kube.write_secret("encryption", {"key": secrets.token_hex()})
        for stage in ([self._cluster], self._tenants):
            for text in stage:
                self.kube.apply(for_previous_release(text) if is_previous else text)
            self.wait_until_ready()
        self.find_services()
        # Read once: these credentials and CAs must outlast the upgrade and the restore.
        for user in USERS:
            namespace, name = user.split("/")
            self._users[user] = self.kube.read_secret(name, namespace)
            if credentials := self._users[user].get("user.creds"):
                self._creds_file(user).write_text(credentials)

    def adopt_defaults(self) -> None:
        """Removes what the manifests had to spell out for the previous release."""
        for text in (with_memory_limit(self._cluster), *self._tenants):
            self.kube.apply(text)

    def _replicate_dns(self) -> None:
        """As in production, DNS must survive the loss of a node."""
        apart = [{"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}]
        pod = {"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": apart}}, "tolerations": None}
        self.kube.patch("deployment/coredns", "kube-system", replicas=2, template={"spec": pod})
        self.kube.kubectl("rollout status deployment/coredns", namespace="kube-system")

    def install_chart(self, release: Release) -> None:
        repository, tag = release.image.rsplit(":", 1)
        values = f"image.repository={repository},image.tag={tag}"
        self.kube.helm("upgrade", "--install", "weir", release.chart, "--create-namespace", "--wait", "--set-string", values)

    def create_namespace(self) -> None:
        self.kube.kubectl(f"create namespace {PLATFORM}")
        for name, data in self._secrets.items():
            self.kube.write_secret(name, data)

    def renew_certificate(self) -> None:
        """The operator issues a missing certificate from the same CA, as it does one that is due."""
        self.kube.kubectl("patch secret/main-managed-client-ca --type merge -p", json.dumps({"data": {"tls.crt": None}}))
        self.kube.kubectl(f"annotate --overwrite wcl/main weir.dev/e2e-looked-at={time.time_ns()}")

    def wait_until_ready(self, kinds: str = KINDS) -> None:
        def is_ready() -> bool:
            for resource in self.kube.get(f"{kinds} --all-namespaces")["items"]:
                assert_condition(resource, "Ready")
                if resource["kind"] == "Cluster":
                    assert_condition(resource, "Upgrading", "False")
                    assert_condition(resource, "ConfigApplied")
                    assert_condition(resource, "SafeToRestart" if resource["metadata"]["name"] == "main" else "LinksConnected")
            return True

        wait("all resources are ready", is_ready)

    def find_services(self) -> None:
        for service in self.kube.get("services --all-namespaces")["items"]:
            self.addresses["{name}.{namespace}.svc".format(**service["metadata"])] = service["spec"]["clusterIP"]

    def _creds_file(self, user: str) -> Path:
        return self.directory / f"{user.replace('/', '-')}.creds"

    def login(self, user: str) -> Login:
        """Everything but a ServiceAccount's token comes from the User's Secret."""
        secret = self._users[user]
        if user == "plant/device":
            return _login(secret["mqtt-url"], secret["mqtt-ca.crt"], {key: secret[key] for key in ("username", "password")})
        credentials = {"token": self._current_token()} if user == "shop/visitor" else {"user_credentials": str(self._creds_file(user))}
        return _login(secret["url"], secret["ca.crt"], credentials)

    def _current_token(self) -> str:
        if time.time() > self._token_time + TOKEN_RENEWAL_SECONDS:
            self._token = self.kube.kubectl(f"create token visitor --audience weir.dev/{PLATFORM}/main", namespace="shop").strip()
            self._token_time = time.time()
        return self._token
