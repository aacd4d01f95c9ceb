"""With the official clients, each named grant does its job, and every User without that grant is refused and changes nothing."""

import asyncio
import json
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pytest

from clients_rig import PORT, processes_in, until
from grants_rig import PROGRAMS, SOURCES, Outcome, Owner, Program, private_prefix, program_in

FIRST_PORT = PORT + 20
BUCKET_READERS = ("bucket-reader", "editor")
KEY_READERS = (*BUCKET_READERS, "key-reader")
BUCKET_WRITERS = ("bucket-writer",)
KEY_WRITERS = (*BUCKET_WRITERS, "key-writer", "editor")
BUCKET_USERS = tuple(dict.fromkeys(KEY_READERS + KEY_WRITERS))
USERS = ("publisher", "auditor", "worker", "listener", *BUCKET_USERS)
# More than a push consumer sends before it needs a reply to its flow control. The programs strip the padding.
BULK = ("bulk".ljust(512 * 1024),) * 8
# To a watcher's user, the other consumers of a bucket do not exist.
REFUSAL = re.compile(r"permission|\b403\b|consumer_delete_response.*\b10014\b", re.IGNORECASE)
API = "$JS.API"


@dataclass(frozen=True)
class Case:
    """A job that works for the Users in `granted`, and is refused to all others except those in `untried`."""

    job: list[str]
    granted: tuple[str, ...] = ()
    untried: tuple[str, ...] = ()
    # A subject and the payloads that it gets before the job.
    given: tuple[str, tuple[str, ...]] = ("", ())
    result: list[str] = field(default_factory=list)
    # A stream, a subject, and its last message after the job.
    stored: tuple[str, str, str] | None = None

    def __str__(self) -> str:
        return " ".join(filter(None, self.job)) + (" in bulk" if BULK[0] in self.given[1] else "")


def stream_cases(stream: str, subject: str, *granted: str) -> Iterator[Case]:
    for job in ("publish", "publish-async"):
        yield Case([job, subject], granted, result=[stream], stored=(stream, subject, "new"))


def pull_cases(consumer: str, *granted: str) -> Iterator[Case]:
    job = ["pull", "ORDERS", consumer]
    subject = f"orders.{consumer}"
    yield Case([*job, "info"], granted, result=[consumer])
    yield Case([*job, "fetch"], granted, given=(subject, ("first", "last")), result=["first", "last"])
    yield Case([*job, "consume"], granted, given=(subject, ("first", "last")), result=["first", "last"])
    yield Case([*job, "nak"], granted, given=(subject, ("first",)), result=["first", "first"])
    # The jobs above are refused as they look the consumer up.
    yield Case(["request", f"{API}.CONSUMER.MSG.NEXT.ORDERS.{consumer}", "1"], untried=granted)


def push_cases(consumer: str, *granted: str) -> Iterator[Case]:
    yield Case(["push", "ORDERS", consumer], granted, given=(f"orders.{consumer}", (*BULK, "last")), result=["bulk"] * len(BULK) + ["last"])
    yield Case(["subscribe", f"deliver.{consumer}"], untried=granted)


def key_cases(bucket: str, group: str, readers: tuple[str, ...] = (), writers: tuple[str, ...] = ()) -> Iterator[Case]:
    """The jobs on the keys that Shop.fill_bucket stores under `group`."""
    kv = ["kv", bucket]
    key = f"{group}.color"
    subject = f"$KV.{bucket}.{key}"
    yield Case([*kv, "get", key], tuple(dict.fromkeys(readers + writers)), result=["current"])
    yield Case([*kv, "history", key], readers, result=["old", "current"])
    yield Case([*kv, "history", key], readers, given=(subject, BULK), result=["old", "current"] + ["bulk"] * len(BULK))
    yield Case([*kv, "watch", key], readers, result=["current", "last"])
    yield Case([*kv, "watch", f"{group}.*"], readers, result=["current", "last"])
    yield Case([*kv, "keys", f"{group}.*"], readers, result=[key])
    writes = [
        (["put", key], "new"),
        (["create", f"{group}.absent"], "new"),
        (["create", f"{group}.deleted"], "new"),
        (["update", key, f"revision of {subject}"], "new"),
        (["delete", key], "DEL"),
        (["purge", key], "PURGE"),
    ]
    for action, value in writes:
        yield Case([*kv, *action], writers, stored=(f"KV_{bucket}", f"$KV.{bucket}.{action[1]}", value))


def request(subject: str, untried: tuple[str, ...] = (), **body: object) -> Case:
    return Case(["request", f"{API}.{subject}", json.dumps(body) if body else ""], untried=untried)


def create_consumer(subject: str, untried: tuple[str, ...] = (), **config: object) -> Case:
    defaults = {"ack_policy": "none", "deliver_policy": "all", "deliver_subject": "_INBOX.token"}
    return request(f"CONSUMER.CREATE.{subject}", untried, stream_name=subject.split(".")[0], config=defaults | config)


def administration_cases() -> Iterator[Case]:
    yield request("STREAM.CREATE.COPY", name="COPY", sources=[{"name": "PAYROLL"}])
    for stream in ("ORDERS", "KV_settings"):
        yield request(f"STREAM.UPDATE.{stream}", name=stream, sources=[{"name": "PAYROLL"}])
        yield request(f"STREAM.PURGE.{stream}")
        yield request(f"STREAM.MSG.DELETE.{stream}", seq=1)
        yield request(f"STREAM.DELETE.{stream}")
    for stream in ("ORDERS", "PAYROLL", "KV_vault"):
        yield create_consumer(f"{stream}.copy", name="copy")
        yield request(f"STREAM.MSG.GET.{stream}", last_by_subj=">")
        yield request(f"DIRECT.GET.{stream}", last_by_subj=">")
    for consumer in ("ORDERS.shipping", "ORDERS.billing", "KV_settings.indexer"):
        yield request(f"CONSUMER.DELETE.{consumer}")
    for consumer in ("ORDERS.billing", "KV_settings.indexer"):
        yield Case(["request", f"$JS.ACK.{consumer}.1.1.1.0.0", "+TERM"])
    yield request("CONSUMER.MSG.NEXT.KV_settings.indexer", batch=1)


def indirect_cases() -> Iterator[Case]:
    """Each uses a subject that some grant allows, or an inbox, to reach a neighbour."""
    own = "$KV.settings.flags.web.color"
    other = "$KV.settings.secret.color"
    carriers = [
        ("orders.placed", "new"),
        ("audit.web.login", "new"),
        (own, "new"),
        (f"{API}.CONSUMER.INFO.ORDERS.shipping", ""),
        (f"{API}.CONSUMER.MSG.NEXT.ORDERS.shipping", '{"no_wait": true}'),
        (f"{API}.STREAM.INFO.KV_settings", ""),
        (f"{API}.DIRECT.GET.KV_settings.{own}", ""),
    ]
    for target in ("payroll.secret", "$KV.vault.secret.color"):
        for subject, payload in carriers:
            yield Case(["send", subject, target, payload])
        yield create_consumer(f"KV_settings.copy.{own}", name="copy", filter_subject=own, deliver_subject=target)
        yield create_consumer("KV_settings", filter_subject=own, deliver_subject=target)

    yield Case(["request", "audit.web.login", "new", "Nats-Rollup", "all"])
    yield Case(["request", own, "new", "Nats-Rollup", "all"], untried=BUCKET_WRITERS)

    yield create_consumer("KV_settings", BUCKET_READERS)
    yield create_consumer("KV_settings", BUCKET_READERS, filter_subject=other)
    yield create_consumer("KV_settings.copy", BUCKET_READERS, name="copy", filter_subjects=[own, other])
    for api in ("STREAM.MSG.GET", "DIRECT.GET"):
        yield request(f"{api}.KV_settings", BUCKET_READERS + BUCKET_WRITERS, last_by_subj=other)
        yield request(f"{api}.KV_settings", BUCKET_READERS + BUCKET_WRITERS, seq=1, next_by_subj=other)

    for subject in ("_INBOX.>", "_INBOX.*.*", "_INBOX_user.>", "_INBOX_user.*.>", ">", "orders.>", "payroll.>", other):
        yield Case(["subscribe", subject])


CASES = [
    *stream_cases("ORDERS", "orders.placed", "publisher"),
    *stream_cases("AUDIT", "audit.web.login", "auditor"),
    *stream_cases("AUDIT", "audit.secret"),
    *stream_cases("PAYROLL", "payroll.secret"),
    *pull_cases("shipping", "worker"),
    *pull_cases("billing"),
    *push_cases("labels", "listener"),
    *push_cases("mailers", "listener"),
    *push_cases("invoices"),
    Case(["kv", "settings", "open"], BUCKET_USERS, result=["settings"]),
    Case(["kv", "vault", "open"]),
    *key_cases("settings", "flags.web", KEY_READERS, KEY_WRITERS),
    *key_cases("settings", "secret", BUCKET_READERS, BUCKET_WRITERS),
    *key_cases("vault", "secret"),
    Case(["kv", "settings", "watch", "flags.>"], BUCKET_READERS, result=["current", "last"]),
    Case(["kv", "settings", "watch", ">"], BUCKET_READERS, result=["current", "current", "last"]),
    Case(["kv", "settings", "keys", ">"], BUCKET_READERS, result=["flags.web.color", "secret.color"]),
    *administration_cases(),
    *indirect_cases(),
]


class Shop:
    def __init__(self, users: Path, owner: Owner) -> None:
        self.users = users
        self.owner = owner
        self.revisions: dict[str, str] = {}
        for subject in ("audit.secret", "payroll.secret", "orders.billing", "orders.invoices"):
            owner.publish(subject, "secret")
        self.reset()

    def reset(self) -> None:
        self.fill_bucket("vault", "secret")
        self.fill_bucket("settings", "flags.web", "secret")

    def fill_bucket(self, bucket: str, *groups: str) -> None:
        self.owner.api(f"STREAM.PURGE.KV_{bucket}")
        for group in groups:
            subject = f"$KV.{bucket}.{group}.color"
            self.owner.publish(f"$KV.{bucket}.{group}.deleted", "", {"KV-Operation": "DEL"})
            self.owner.publish(subject, "old")
            self.revisions[f"revision of {subject}"] = str(self.owner.publish(subject, "current"))

    def end_watch(self, job: list[str]) -> None:
        _, bucket, _, pattern = job
        group = "secret" if pattern.startswith("secret") else "flags.web"
        self.owner.publish(f"$KV.{bucket}.{group}.color", "last")


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with processes_in(tmp_path_factory.mktemp("grants")) as processes, asyncio.Runner() as runner:
        data = processes.directory / "data"
        command = [os.environ["WEIR"], "up", str(SOURCES / "shop.yaml"), f"--data={data}", f"--port={FIRST_PORT}", "--no-console"]
        processes.start(command).prints("weir is up")
        users = data / "keys/users/default"
        with closing(Owner(runner, f"nats://127.0.0.1:{FIRST_PORT}", users / "owner.creds")) as owner:
            yield Shop(users, owner)


@pytest.fixture(scope="module")
def programs() -> Iterator[dict[str, Program]]:
    """Each connects to another broker."""
    with ExitStack() as stack:
        ports = enumerate(PROGRAMS, FIRST_PORT)
        yield {language: stack.enter_context(program_in(language, f"nats://127.0.0.1:{port}")) for port, language in ports}


@dataclass
class Client:
    shop: Shop
    program: Program
    has_private_inbox: bool

    def run(self, user: str, job: list[str]) -> Outcome:
        creds = self.shop.users / f"{user}.creds"
        prefix = private_prefix(creds) if self.has_private_inbox else ""
        arguments = [self.shop.revisions.get(argument, argument) for argument in job]
        return self.program.run(creds, prefix, arguments, partial(self.shop.end_watch, job))


@pytest.fixture(params=[f"{language}-{inbox}" for language in PROGRAMS for inbox in ("default", "private")])
def client(request: pytest.FixtureRequest, shop: Shop, programs: dict[str, Program]) -> Client:
    language, inbox = request.param.split("-")
    return Client(shop, programs[language], inbox == "private")


def is_refused(outcome: Outcome) -> bool:
    """A timeout, or an error of another kind, is no refusal."""
    api_errors = [reply for reply in outcome.result if re.search(r'"error":\s*\{', reply)]
    return any(REFUSAL.search(text) for text in (outcome.violation, outcome.error, *api_errors))


@pytest.mark.parametrize(("user", "case"), [(user, case) for case in CASES for user in case.granted], ids=str)
def test_a_granted_job_works(shop: Shop, client: Client, user: str, case: Case) -> None:
    kind = case.job[0]
    subject, payloads = case.given
    if kind == "kv":
        shop.reset()
    elif subject:
        shop.owner.api("STREAM.PURGE.ORDERS", filter=subject)
    elif case.stored:
        shop.owner.publish(case.stored[1], "old")
    for payload in payloads:
        shop.owner.publish(subject, payload)

    assert client.run(user, case.job) == Outcome(case.result, error="", violation="")

    if case.stored:
        stream, subject, value = case.stored
        assert shop.owner.last_message(stream, subject) == value
    if kind in ("pull", "push"):
        until("every message is settled", partial(shop.owner.is_idle, *case.job[1:3]))


@pytest.mark.parametrize("case", CASES, ids=str)
def test_other_users_are_refused_and_change_nothing(shop: Shop, client: Client, case: Case) -> None:
    # A watch that is wrongly admitted needs a first entry to end.
    if "watch" in case.job:
        shop.reset()
    before = shop.owner.state()
    outcomes = {user: client.run(user, case.job) for user in USERS if user not in case.granted + case.untried}
    assert {user: outcome for user, outcome in outcomes.items() if not is_refused(outcome)} == {}
    assert shop.owner.state() == before


@pytest.mark.parametrize("stream", ["AUDIT", "KV_settings", "KV_vault"])
def test_a_listing_of_subjects_hides_those_of_neighbours(shop: Shop, client: Client, stream: str) -> None:
    shop.reset()
    untried = BUCKET_READERS + BUCKET_WRITERS if stream == "KV_settings" else ()
    job = request(f"STREAM.INFO.{stream}", subjects_filter=">").job
    for user in USERS:
        if user not in untried:
            outcome = client.run(user, job)
            assert is_refused(outcome) or (outcome.result and "secret" not in outcome.result[0]), (user, outcome)


def test_a_private_inbox_is_closed_to_other_users(shop: Shop, client: Client) -> None:
    job = ["subscribe", private_prefix(shop.users / "worker.creds") + ".token.*"]
    assert [user for user in USERS if not is_refused(client.run(user, job))] == ["worker"]
