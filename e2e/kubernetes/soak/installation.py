"""The chart, the Cluster and its tenants, with the keys and certificates that an administrator keeps outside Kubernetes."""

import json
import secrets
import ssl
import time
from dataclasses import dataclass
from pathlib import Path
from string import Template

from soak.clients import Login
from soak.kube import PLATFORM, Kube, assert_condition, run, wait
from soak.storage import ENDPOINT

TENANTS = ("shop", "plant", "cache")
KINDS = "wcl,wacc,wusr,wstr,wcon,wkv,wobj"
TOKEN_RENEWAL_SECONDS = 600
NEW_CERTIFICATE = ("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90")


@dataclass(frozen=True)
class Release:
    image: str
    chart: Path


def manifest(file: str, **values: object) -> str:
    # Subjects such as $JS.> are no placeholders.
    return Template((Path(__file__).parent / f"manifests/{file}.yaml").read_text()).safe_substitute(values, s3=ENDPOINT)


class Installation:
    def __init__(self, kube: Kube, directory: Path, s3_secret: dict[str, str]) -> None:
        self.kube, self.directory = kube, directory
        self._secrets = {"s3": s3_secret, "passphrase": {"passphrase": secrets.token_hex()}}
        self._addresses: dict[str, str] = {}
        self._users: dict[str, dict[str, str]] = {}
        self._token, self._token_time = "", 0.0
        authority = ["-subj", "/CN=authority", "-addext", "keyUsage=keyCertSign"]
        run(*NEW_CERTIFICATE, *authority, "-keyout", directory / "ca.key", "-out", directory / "ca.crt")
        self._tls = ssl.create_default_context(cafile=directory / "ca.crt")
        # This machine does not use the cluster's DNS.
        self._tls.check_hostname = False

    def install(self, release: Release, retained: int) -> None:
        self._replicate_dns()
        self.install_chart(release)
        for tenant in TENANTS:
            self.kube.kubectl(f"create namespace {tenant}")
        self.create_namespace()
        self.kube.write_secret("encryption", {"key": secrets.token_hex()})
        self.kube.apply(manifest("cluster", bootstrap="null", memory="256Mi", archive="main"))
        self.wait_until_ready()
        for file in (*TENANTS, "edge"):
            self.kube.apply(manifest(file, retained=retained))
        self.wait_until_ready()
        self.find_services()
        # Read once: these credentials must outlast the upgrade and the restore.
        for user in ("shop/app", "shop/till", "plant/app", "plant/device", "cache/app"):
            namespace, name = user.split("/")
            self._users[user] = self.kube.read_secret(name, namespace)
            self._creds_file(user).write_text(self._users[user]["user.creds"])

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
        metadata = {"name": PLATFORM, "labels": {"weir.dev/protected": "true"}}
        self.kube.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}))
        for name, data in self._secrets.items():
            self.kube.write_secret(name, data)
        self.issue_certificate()

    def issue_certificate(self) -> None:
        services = [f"{name}.{PLATFORM}" for name in ("main", "*.main-servers", "main-mqtt", "main-leafnode")]
        names = ",".join(f"DNS:{name}.svc" for name in [*services, "edge.shop", "*.edge-servers.shop"])
        files = {"-CA": "ca.crt", "-CAkey": "ca.key", "-keyout": "tls.key", "-out": "tls.crt"}
        subject = ["-subj", "/CN=broker", "-addext", "basicConstraints=critical,CA:FALSE", "-addext", f"subjectAltName={names}"]
        run(*NEW_CERTIFICATE, *subject, *(f"{option}={self.directory / name}" for option, name in files.items()))
        for namespace in (PLATFORM, "shop"):
            self.kube.write_secret(
                "tls", {name: (self.directory / name).read_text() for name in ("ca.crt", "tls.crt", "tls.key")}, namespace
            )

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
        self._addresses = {it["metadata"]["name"]: it["spec"]["clusterIP"] for it in self.kube.get("services --all-namespaces")["items"]}

    def _creds_file(self, user: str) -> Path:
        return self.directory / f"{user.replace('/', '-')}.creds"

    def login(self, user: str) -> Login:
        if user == "plant/device":
            return Login(self._addresses["main-mqtt"], 8883, self._tls, {key: self._users[user][key] for key in ("username", "password")})
        credentials = {"token": self._current_token()} if user == "shop/visitor" else {"user_credentials": str(self._creds_file(user))}
        return Login(self._addresses["edge" if user == "shop/till" else "main"], 4222, self._tls, credentials)

    def _current_token(self) -> str:
        if time.time() > self._token_time + TOKEN_RENEWAL_SECONDS:
            self._token = self.kube.kubectl(f"create token visitor --audience weir.dev/{PLATFORM}/main", namespace="shop").strip()
            self._token_time = time.time()
        return self._token
