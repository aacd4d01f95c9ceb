"""Runs the commands of a runbook, and plays Kubernetes' part in them."""

import json
import os
import re
import signal
import subprocess
from pathlib import Path

from weirkit import HOST, output, until

from drill_rig import WEIR, Rig

PAGE = Path("docs/on-call/troubleshooting.md")
KINDS = {f"{kind.lower()}s.weir.dev": kind for kind in ("Account", "User", "Stream", "Consumer")}
NAMES = {"CLUSTER": "main", "BROKER": "weir-1", "ACCOUNT": "shop", "USER_NAME": "app", "APPLICATION": "app"}
NAMES |= {"STREAM": "orders", "CONSUMER": "billing"}
# kubectl only records its arguments, a call on each line.
PRELUDE = """
kubectl() { printf '%s\\t' "$@" >> kubectl.calls; echo >> kubectl.calls; }
nats() { "$NATS" "$@"; }
weir() { "$WEIR" "$@"; }
"""


def commands(heading: str) -> list[str]:
    section = PAGE.read_text().split(f"### {heading}\n")[1].split("\n#")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


def shell(rig: Rig, script: str, **variables: str) -> None:
    """Runs commands as the person on call."""
    login = {"NATS_URL": f"nats://{HOST}:{rig.port}", "NATS_CREDS": str(rig.creds("admin")), "XDG_CONFIG_HOME": str(rig.directory)}
    environment = {**os.environ, **NAMES, **variables, **login, "WEIR": WEIR}
    command = ["bash", "-euc", PRELUDE + script]
    result = subprocess.run(command, cwd=rig.directory, env=environment, check=False, capture_output=True, text=True)
    assert result.returncode == 0, f"these commands failed:\n{script}\n{result.stdout}{result.stderr}"


def follow(rig: Rig, heading: str, block: int = 0, **variables: str) -> None:
    """Runs one code block of the section."""
    script = commands(heading)[block]
    assert not re.search(r"\d", script), f"the runbook of {heading} has a fixed number, which cannot suit every installation"
    calls = rig.directory / "kubectl.calls"
    calls.write_text("")
    shell(rig, script, **variables)
    for call in calls.read_text().splitlines():
        kubectl(rig, call.rstrip("\t").split("\t"))


def kubectl(rig: Rig, arguments: list[str]) -> None:
    match arguments:
        case ["delete", "pod", "--selector", "weir.dev/cluster=main,app.kubernetes.io/component=broker"]:
            for broker in rig.monitors:
                rig.restart(broker, signal.SIGKILL)
        case ["delete", "pod", broker]:
            former = rig.pid(broker)
            rig.send(broker, signal.SIGKILL)
            if rig.tracer:
                rig.tracer.kill()
            rig.wait_for_restart(broker, former)
        case ["get", plural, name, "-o", _] if plural == "clusters.weir.dev" or (KINDS.get(plural), name) in rig.manifests:
            pass
        case ["patch", "clusters.weir.dev", "main", "--type", "merge", "-p", patch] if "storage" not in json.loads(patch)["spec"]:
            # weir up reads a Cluster only at its start.
            rig.up.send(signal.SIGTERM)
            until("weir up exits", lambda: not rig.up.running)
            rig.patch("Cluster", "main", json.loads(patch)["spec"])
            rig.up.start()
            for broker in rig.monitors:
                rig.wait_until_healthy(broker)
        case ["patch", "clusters.weir.dev", "main", "--type", "merge", "-p", patch]:
            size = json.loads(patch)["spec"]["storage"]["size"].removesuffix("i")
            output("mount", "-o", f"remount,size={size}", rig.data / "weir-1")
        case ["patch", plural, name, "--type", "merge", "-p", patch] if (KINDS.get(plural), name) in rig.manifests:
            rig.patch(KINDS[plural], name, json.loads(patch)["spec"])
        case ["patch", "users.weir.dev", name, "--type", "json", "-p", patch]:
            [change] = json.loads(patch)
            assert (change["op"], change["path"]) == ("add", "/spec/permissions/publish/allow/-"), change
            allowed = rig.manifests["User", name]["permissions"]["publish"]["allow"]
            rig.patch("User", name, {"permissions": {"publish": {"allow": [*allowed, change["value"]]}}})
        case ["rollout", "restart", "deployment/app"] if rig.restart_application:
            rig.restart_application()
        case _:
            raise AssertionError(f"the rig cannot carry out kubectl {arguments}")
