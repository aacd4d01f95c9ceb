"""The connection flags, variables and contexts of the nats CLI."""

import json
import os
import subprocess

import pytest
from weirkit import DEADLINE

from rig.setup import Rig

# The bridge's user gets no answers unless it takes the inbox prefix from the context.
USERS = """
authorization { users: [{user: rig, password: rig}, {user: bridge, password: secret, permissions: {subscribe: "replies.>"}}] }
no_auth_user: rig
"""


@pytest.mark.parametrize("program", ["weir", "nats-server"])
@pytest.mark.parametrize("direction", ["redis-in", "redis-out"])
def test_context(rig: Rig, monkeypatch: pytest.MonkeyPatch, direction: str, program: str) -> None:
    """A variable overrides the context, and both are read again at each attempt."""
    broker = rig.start_broker(program, 1, USERS, "domain: hub")
    context, password = rig.directory / "nats/context/hub.json", rig.directory / "password"
    context.parent.mkdir(parents=True)

    def write_context(domain: str) -> None:
        fields = {"url": broker.address, "user": "bridge", "password": "old", "inbox_prefix": "replies", "jetstream_domain": domain}
        context.with_suffix(".next").write_text(json.dumps(fields))
        context.with_suffix(".next").replace(context)

    write_context("hub")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(rig.directory))
    monkeypatch.setenv("NATS_PASSWORD", f"file://{password}")
    rig.connection = ["--context", "hub"]
    flow = rig.flow(direction)
    bridge = rig.bridge(*flow.ends())
    assert f"cannot read {password}" in bridge.fails_with("Retrying", "StateUnavailable")
    password.write_text("secret")
    flow.finish()
    bridge.stop()
    write_context("other")
    bridge.start()
    assert "$JS.other.API" in bridge.fails_with("Retrying", "StateUnavailable")


@pytest.mark.parametrize(("flag", "error"), [("--timeout=soon", "not a timeout"), ("--server=http://a", "invalid URL")])
def test_invalid_flags_end_the_process(rig: Rig, flag: str, error: str) -> None:
    spec = {"source": {"nats": {"subjects": ["a"]}}, "sink": rig.place("redis-out").sink()}
    file = rig.directory / "bridge.json"
    file.write_text(json.dumps({"apiVersion": "weir.dev/v1alpha1", "kind": "Bridge", "metadata": {"name": rig.name}, "spec": spec}))
    command = [os.environ["WEIR_BRIDGE"], str(file), "--no-context", flag]
    result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=DEADLINE)
    assert result.returncode == 2 and error in result.stderr, result.stderr
