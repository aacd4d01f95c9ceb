"""No declaration that an application makes at start-up fails because of Weir's settings, or removes one, wherever they come from."""

import json
from functools import partial

import pytest

from clients_rig import processes_in, until
from declarations_rig import ASSETS, EXTRA_FIELDS, JOBS, PROGRAMS, WITHOUT_METADATA, Account, application_of, call_on, patterns

OWN = {"team": "billing"}
OWNER = "weir.dev/owner"
POLICY = "weir.dev/policy"


def resources(client, source, own):
    """`own` has the application's metadata for each asset. A resource needs it too, or a create fails as it does on nats-server."""
    listed = []
    for asset, case in ASSETS.items():
        if source == "resource":
            spec = case["resource"]["spec"] | EXTRA_FIELDS.get((client, asset), {})
            spec["metadata"] = spec.get("metadata", {}) | own[asset]
            listed.append((case["resource"]["kind"], asset, spec))
        elif source == "policy-resource":
            listed.append(("Policy", asset, patterns(asset) | case["policy"]["spec"]))
    return listed


def expected_settings(source, asset):
    case = ASSETS[asset]
    settings = case["settings"] | (case["protection"] if source.startswith("policy") else {})
    lacking = {"resource": case["resource"]["lacks"], "policy-resource": case["policy"]["lacks"]}.get(source, [])
    return {key: value for key, value in settings.items() if key not in lacking}


def redeclare(account, application, asset, own):
    """Repeats the first declaration with every call, and then changes the application's metadata with every update."""
    calls = application.calls[asset]
    updates = [call for call in calls if "update" in call]
    steps = [(call, own) for call in calls] + [(call, other) for call in updates for other in ({"release": "2"}, {})]
    before = account.settings(asset)
    for call, metadata in steps:
        application.declare(call, metadata)
        assert account.settings(asset) == before, f"after {call} with {metadata}"


def check_order_and_dead_letters(account):
    """The second message of a key waits for the first, whose termination makes it a dead letter."""
    for subject, job in [("jobs.low.a", b"first"), ("jobs.low.a", b"second"), ("jobs.high.b", b"urgent")]:
        account.client.call(subject, job)
    pull = partial(account.client.request, f"$JS.API.CONSUMER.MSG.NEXT.{JOBS}.worker")
    urgent = pull()
    first = pull()
    assert [urgent.payload, first.payload] == [b"urgent", b"first"]
    assert not pull(b'{"batch": 1, "no_wait": true}').payload
    account.client.request(first.reply, b"+TERM")
    until("the dead letter arrives", lambda: account.api(call_on("stream", "INFO"))["state"]["messages"] == 1)
    assert pull().payload == b"second"


def check_leases(account):
    """Only a bucket with leases accepts a touch."""
    sid, inbox = account.client.inbox()
    for payload, headers in [(b"holder", {"Nats-TTL": "1h"}), (b"", {"Nats-TTL": "touch", "Nats-Expected-Last-Subject-Sequence": 1})]:
        account.client.publish("$KV.locks.leader", payload, inbox, headers.items())
        ack = json.loads(account.client.receive(sid).payload)
        assert "error" not in ack, ack


def check_protection(account, asset, settings):
    for key, verb in [("weir.dev/deny-delete", "DELETE"), ("weir.dev/deny-purge", "PURGE")]:
        if key in settings:
            assert key in account.refusal(call_on(asset, verb))


def follows_a_change(account, source, listed, assets):
    """Each resource gets a new description, or each Policy loses its protection."""
    change = {"description": "changed"} if source == "resource" else {"denyDelete": False}
    account.write([(kind, name, spec | change) for kind, name, spec in listed])

    def has_changed(asset):
        if source == "resource":
            return account.config(asset).get("description") == "changed"
        return "weir.dev/deny-delete" not in account.settings(asset)

    for asset in assets:
        until(f"the {asset} follows its resource", partial(has_changed, asset))


@pytest.mark.parametrize("metadata", [{}, OWN], ids=["bare", "own-metadata"])
@pytest.mark.parametrize("source", ["metadata", "policy", "resource", "policy-resource"])
@pytest.mark.parametrize("client", PROGRAMS)
def test_declarations_keep_the_settings(tmp_path, client, source, metadata):
    own = {asset: {} if asset in WITHOUT_METADATA.get(client, ()) else metadata for asset in ASSETS}
    with processes_in(tmp_path) as processes:
        account = Account(processes)
        listed = resources(client, source, own)
        account.write(listed)
        up = account.start()
        with application_of(client, account) as application:
            for asset, calls in application.calls.items():
                expected = expected_settings(source, asset)
                if source == "policy":
                    account.api(f"POLICY.PUT.{asset}", patterns(asset) | {"settings": expected})
                application.declare(calls[0], own[asset])
                if source == "metadata":
                    account.recreate(asset, expected)
                found = account.settings(asset)
                assert found.items() >= expected.items(), asset
                assert (OWNER in found, POLICY in found) == (source == "resource", source.startswith("policy")), found

                redeclare(account, application, asset, own[asset])
                check_protection(account, asset, expected)
                if "weir.dev/leases" in expected:
                    check_leases(account)
        check_order_and_dead_letters(account)

        if source.endswith("resource"):
            follows_a_change(account, source, listed, application.calls)
            up.stops_cleanly()
            # This fails unless every resource is Ready.
            last_pass = processes.start([*account.command, "--once"]).succeeds()
            assert "adopted" not in up.output() + last_pass
