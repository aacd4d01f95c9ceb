"""Runs the commands of a runbook, and plays Kubernetes' part in them."""

import json
import os
import re
import signal
import subprocess
from pathlib import Path

from weirkit import HOST, output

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


def follow(rig: Rig, heading: str, block: int = 0, **names: str) -> None:
    """Runs one code block of the section."""
    calls = rig.directory / "kubectl.calls"
    calls.write_text("")
    login = {"NATS_URL": f"nats://{HOST}:{rig.port}", "NATS_CREDS": str(rig.creds("admin")), "XDG_CONFIG_HOME": str(rig.directory)}
    environment = {**os.environ, **NAMES, **names, **login, "WEIR": WEIR}
    script = ["bash", "-euc", PRELUDE + commands(heading)[block]]
    result = subprocess.run(script, cwd=rig.directory, env=environment, check=False, capture_output=True, text=True)
    assert result.returncode == 0, f"the runbook of {heading} failed:\n{result.stdout}{result.stderr}"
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
        case ["patch", "clusters.weir.dev", "main", "--type", "merge", "-p", patch]:
            size = json.loads(patch)["spec"]["storage"]["size"].removesuffix("i")
            output("mount", "-o", f"remount,size={size}", rig.data / "weir-1")
        case ["patch", plural, name, "--type", "merge", "-p", patch] if (KINDS.get(plural), name) in rig.manifests:
            rig.patch(KINDS[plural], name, json.loads(patch)["spec"])
        case ["rollout", "restart", "deployment/app"] if rig.restart_application:
            rig.restart_application()
        case _:
            raise AssertionError(f"the rig cannot carry out kubectl {arguments}")
