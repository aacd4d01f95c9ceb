"""Causes incidents in the layout of examples/gitops. The first finding of weir doctor must have the cause and a remedy that ends it.

Usage: doctor_drills.py IMAGE [DRILL...], on the local cluster. `run --suite drills` starts it.
"""

import base64
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from weirkit import sample, until

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
IMAGE = sys.argv[1]
PLATFORM, TENANT, SYSTEM = "messaging", "shop", "weir-system"
TIMEOUT_SECONDS = 300
MESSAGES = 20
DRILLS: dict[str, Callable[[], None]] = {}


def run(*command: str | Path, stdin: str | None = None) -> str:
    done = subprocess.run(command, input=stdin, text=True, capture_output=True, check=False, timeout=2 * TIMEOUT_SECONDS)
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done.stdout


def kubectl(words: str, *more: str, namespace: str = PLATFORM, stdin: str | None = None) -> str:
    return run("kubectl", "-n", namespace, *words.split(), *more, stdin=stdin)


def get(name: str, namespace: str = PLATFORM) -> Any:
    return json.loads(kubectl(f"get {name} -o json", namespace=namespace))


def apply(kind: str, name: str, namespace: str = PLATFORM, version: str = "weir.dev/v1", **fields: object) -> None:
    kubectl("apply -f -", namespace=namespace, stdin=json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}))


def secret(name: str, data: dict[str, str], namespace: str = PLATFORM) -> None:
    apply("Secret", name, namespace, "v1", stringData=data)


def patch(name: str, namespace: str = PLATFORM, **spec: object) -> None:
    kubectl(f"patch {name} --type merge -p", json.dumps({"spec": spec}), namespace=namespace)


def ready(names: str, namespace: str = PLATFORM) -> None:
    kubectl(f"wait --for condition=Ready --timeout {TIMEOUT_SECONDS}s {names}", namespace=namespace)


def address() -> str:
    return str(get("service/main")["spec"]["clusterIP"])


def nats(words: str) -> str:
    entries = get("secret/clerk", TENANT)["data"]
    for name in ("user.creds", "ca.crt"):
        Path(name).write_bytes(base64.b64decode(entries[name]))
    login = ["-s", f"tls://{address()}:4222", "--creds=user.creds", "--tlsca=ca.crt"]
    return run(os.environ["NATS"], "--no-context", "--timeout=20s", *login, *words.split())


def helm(*values: str) -> None:
    repository, tag = IMAGE.rsplit(":", 1)
    settings = ",".join([f"image.repository={repository}", f"image.tag={tag}", "replicas=1", *values])
    run("helm", "upgrade", "--install", "weir", ROOT / "charts/weir", "-n", SYSTEM, "--create-namespace", "--wait", "--set", settings)


def doctor(what: str, cluster: str, holds: Callable[[Any], object]) -> Any:
    def probe() -> Any:
        done = subprocess.run(["kubectl", "weir", "doctor", cluster, "-n", PLATFORM, "-o", "json"], text=True, capture_output=True, check=False)
        diagnosis = json.loads(done.stdout)
        assert "findings" in diagnosis and holds(diagnosis), diagnosis
        return diagnosis

    return until(what, probe, (AssertionError,), pause=3, timeout=TIMEOUT_SECONDS)


@contextmanager
def diagnosed(cause: str, remedy: str, cluster: str = "main") -> Iterator[None]:
    """Waits for a first finding that matches both patterns. The body follows the remedy, which must leave the Cluster healthy."""

    def is_first(diagnosis: Any) -> bool:
        return any(re.search(cause, "{object}: {title}: {evidence}".format(**it)) and re.search(remedy, it["remedy"]) for it in diagnosis["findings"][:1])

    print("  {object}: {evidence}\n  {remedy}".format(**doctor(f"doctor reports {cause}", cluster, is_first)["findings"][0]), flush=True)
    yield
    ready(f"wcl/{cluster}")
    doctor("the remedy has worked", cluster, lambda it: it["healthy"])


@contextmanager
def second_cluster(name: str, **spec: object) -> Iterator[None]:
    """For settings that `main` cannot take back, or only with two rolling updates."""
    apply("Cluster", name, spec={"replicas": 1, **spec})
    yield
    kubectl(f"delete wcl/{name}")


def drill(function: Callable[[], None]) -> None:
    DRILLS[function.__name__] = function


@drill
def stalled_consumer() -> None:
    nats("publish orders.placed waiting --jetstream")
    with diagnosed("shipping", "its workers"):
        nats("consumer next ORDERS shipping")


@drill
def deleted_keys() -> None:
    saved = get("secret/main-keys")
    saved["metadata"] = {key: saved["metadata"][key] for key in ("name", "labels")}
    kubectl("delete secret/main-keys")
    with diagnosed("KeysLost", "Restore the Secret"):
        kubectl("create -f -", stdin=json.dumps(saved))


@drill
def operator_down() -> None:
    kubectl("scale deployment/weir --replicas 0", namespace=SYSTEM)
    with diagnosed("operator: not running", "Scale"):
        kubectl("scale deployment/weir --replicas 1", namespace=SYSTEM)


@drill
def unreadable_namespace() -> None:
    watched = f"watchNamespaces={{{PLATFORM},{TENANT}}}"
    helm(watched)
    kubectl("delete role/weir", namespace=TENANT)
    kubectl("delete pods --all", namespace=SYSTEM)
    with diagnosed(f"namespace {TENANT}.*unreadable", "helm upgrade"):
        apply("Account", "bystander", spec={"clusterRef": {"name": "main"}})
        ready("wacc/bystander")
        nats("stream info ORDERS")
        helm(watched)
    helm()


@drill
def deleted_namespace() -> None:
    kubectl("create namespace pruned")
    helm(f"watchNamespaces={{{PLATFORM},{TENANT},pruned}}")
    apply("Account", "host", spec={"clusterRef": {"name": "main"}, "allowedNamespaces": ["pruned"]})
    apply("User", "guest", "pruned", spec={"accountRef": {"name": "host", "namespace": PLATFORM}})
    ready("users.weir.dev/guest", "pruned")
    # A running operator could remove its finalizer before Kubernetes gets to the Role.
    kubectl("scale deployment/weir --replicas 0", namespace=SYSTEM)
    kubectl("delete pods --all", namespace=SYSTEM)
    kubectl("delete namespace pruned --wait=false")
    kubectl(f"wait --for condition=NamespaceDeletionContentFailure --timeout {TIMEOUT_SECONDS}s namespace/pruned")
    kubectl("get role/weir rolebinding/weir", namespace="pruned")
    kubectl("scale deployment/weir --replicas 1", namespace=SYSTEM)
    kubectl(f"wait --for delete --timeout {TIMEOUT_SECONDS}s namespace/pruned")
    helm()


@drill
def bad_image() -> None:
    patch("wcl/main", image="localhost/weir:typo", imagePullPolicy="Never")
    with diagnosed("weir:typo", "image"):
        patch("wcl/main", image=None, imagePullPolicy=None)


@drill
def unschedulable_pod() -> None:
    patch("wcl/main", nodeSelector={"disk": "typo"})
    with diagnosed("unschedulable.*selector", "nodeSelector"):
        patch("wcl/main", nodeSelector=None)


@drill
def two_brokers_down() -> None:
    kubectl("cordon n1 n2 n3")
    kubectl("delete pod main-1 main-2 --wait=false")
    with diagnosed("main-1.*unschedulable", "uncordon"):
        kubectl("uncordon n1 n2 n3")


@drill
def out_of_memory() -> None:
    def memory(size: str) -> object:
        return {"requests": {"memory": size}, "limits": {"memory": size}}

    # An idle release build fits into almost any limit with which a container can start, unless it has many threads.
    threads = {"env": [{"name": "TOKIO_WORKER_THREADS", "value": "256"}]}
    with second_cluster("small", resources=memory("6Mi"), podTemplate=threads), diagnosed("OOMKilled.*6Mi", "resources.limits.memory", "small"):
        patch("wcl/small", resources=memory("256Mi"))


@drill
def missing_storage_class() -> None:
    with second_cluster("unbound", storage={"className": "typo"}), diagnosed('"typo" not found', "storage.className", "unbound"):
        patch("wcl/unbound", storage={"className": "shared"})


@drill
def wrong_encryption_key() -> None:
    for name in ("right", "wrong"):
        secret(name, {"key": os.urandom(32).hex()})
    with second_cluster("encrypted", jetstream={"encryption": {"secretName": "right"}}):
        ready("wcl/encrypted")
        patch("wcl/encrypted", jetstream={"encryption": {"secretName": "wrong"}})
        with diagnosed("different key", "revert", "encrypted"):
            patch("wcl/encrypted", jetstream={"encryption": {"secretName": "right"}})


@drill
def expired_certificate() -> None:
    def issue(days: int) -> None:
        names = f"subjectAltName=DNS:secure.{PLATFORM}.svc"
        request = run("openssl", "req", "-new", "-newkey", "rsa:2048", "-nodes", "-keyout", "tls.key", "-subj", "/CN=secure", "-addext", names)
        certificate = run("openssl", "x509", "-req", "-key", "tls.key", "-copy_extensions", "copy", "-days", str(days), stdin=request)
        secret("served", {"tls.crt": certificate, "ca.crt": certificate, "tls.key": Path("tls.key").read_text()})

    issue(90)
    with second_cluster("secure", listeners={"websocket": {"tls": {"secretName": "served"}}}):
        ready("wcl/secure")
        issue(0)
        with diagnosed("expired", "Renew|Secret", "secure"):
            issue(90)


@drill
def failing_backup() -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    apply("PersistentVolumeClaim", "backups", TENANT, "v1", spec=claim)
    spec = {"accountRef": {"name": "shop"}, "schedule": "* * * * *", "immediate": True, "repository": {"volume": {"claimName": "backups"}}}
    apply("ScheduledBackup", "minutely", TENANT, spec={**spec, "streams": ["ODRERS"]})
    with diagnosed("ScheduledBackup/shop/minutely.*ODRERS", "Backup"):
        patch("scheduledbackup/minutely", TENANT, streams=["ORDERS"])
    kubectl("delete scheduledbackup/minutely", namespace=TENANT)


@drill
def broken_leafnode_link() -> None:
    def remotes(port: int) -> object:
        return [{"name": "hub", "accountRef": {"name": "edge"}, "urls": [f"tls://hub-leafnode:{port}"], "credentialsSecretName": "link"}]

    for name in ("hub", "edge"):
        apply("Account", name, spec={"clusterRef": {"name": name}})
    apply("User", "link", spec={"accountRef": {"name": "hub"}, "limits": {"allowedConnectionTypes": ["Leafnode"]}})
    with second_cluster("hub", listeners={"leafnode": {}}), second_cluster("edge", leafnodeRemotes=remotes(7423)), diagnosed("leafnode remote.*down", "URL", "edge"):
        patch("wcl/edge", leafnodeRemotes=remotes(7422))
        kubectl(f"wait --for condition=LinksConnected --timeout {TIMEOUT_SECONDS}s wcl/edge")
    kubectl("delete wusr/link wacc/hub wacc/edge")


@drill
def lost_node() -> None:
    # Without the operator or DNS, there would be two incidents.
    spared = {pod["spec"]["nodeName"] for namespace in (SYSTEM, "kube-system") for pod in get("pods", namespace)["items"]}
    node = min({get(f"pod/main-{index}")["spec"]["nodeName"] for index in range(3)} - spared)
    run(HERE / "node", "down", node[1:])
    with diagnosed(f"node {node} is not ready", "Bring the node back"):
        run(HERE / "node", "up", node[1:])


@drill
def failing_bridge() -> None:
    source = {"http": {"tokenSecretRef": {"name": "webhook", "key": "tokens"}}}
    sink = {"stream": {"name": "ORDERS", "subject": "orders.{subject}"}}
    apply("Bridge", "intake", TENANT, spec={"accountRef": {"name": "shop"}, "source": source, "sink": sink})
    with diagnosed("Bridge/shop/intake.*webhook", "Create"):
        secret("webhook", {"tokens": os.urandom(16).hex()}, TENANT)
        ready("bridge/intake", TENANT)
    kubectl("delete bridge/intake", namespace=TENANT)


@drill
def archive_outage() -> None:
    key = os.urandom(16).hex()
    secret("archive", {"accessKeyId": "drill", "secretAccessKey": key})
    endpoint = "http://10.240.0.1:8333"
    environment = {**os.environ, "AWS_ACCESS_KEY_ID": "drill", "AWS_SECRET_ACCESS_KEY": key}
    with subprocess.Popen([HERE / "seaweedfs", Path.cwd()], env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            signed = ["curl", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"drill:{key}"]
            until("the bucket exists", lambda: [run(*signed, "-X", "PUT", f"{endpoint}/archive")], (AssertionError,), pause=1, timeout=TIMEOUT_SECONDS)
            with second_cluster("archived", jetstream={"fileStore": "100Gi", "archive": {"bucket": "archive", "endpoint": endpoint, "secretName": "archive"}}):
                ready("wcl/archived")
                server.send_signal(signal.SIGSTOP)
                with diagnosed("the archive.*does not respond", "Restore access to the archive", "archived"):
                    server.send_signal(signal.SIGCONT)
        finally:
            server.kill()


def main() -> None:
    chosen = {name: DRILLS[name] for name in sys.argv[2:] or sample(DRILLS, 6)}
    helm()
    for part in ("platform", "shop"):
        run("kubectl", "apply", "-k", ROOT / "examples/gitops" / part)
    ready("wcl/main")
    # This machine does not use the cluster's DNS, and the nats CLI verifies the host that it dials.
    patch("wcl/main", listeners={"client": {"tls": {"managed": True, "dnsNames": [address()]}}})
    kubectl(f"wait --for condition=ConfigApplied --timeout {TIMEOUT_SECONDS}s wcl/main")
    ready("wcl/main")
    ready("wusr/clerk wcon/shipping", TENANT)
    nats(f"publish orders.placed kept --jetstream --count {MESSAGES}")
    nats(f"consumer next ORDERS shipping --count {MESSAGES}")
    for name, function in chosen.items():
        print(name, flush=True)
        started = time.monotonic()
        function()
        print(f"  passed in {time.monotonic() - started:.0f} s", flush=True)
    state = json.loads(nats("stream info ORDERS --json"))["state"]
    assert state["messages"] == state["last_seq"] >= MESSAGES, state


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        main()
