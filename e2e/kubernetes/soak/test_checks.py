"""Each checker accepts a correct history, and rejects it with a planted fault."""

import asyncio
import random
from collections.abc import Callable
from functools import partial

import nats.errors
import nats.js.errors
import pytest

from soak.checks import (
    Deliveries,
    Disruption,
    Effect,
    NotChecked,
    Payloads,
    Series,
    Symptom,
    check_causes,
    check_level,
    check_proofs,
    check_stored,
    rebalancings,
)
from soak.clients import is_transient, stray_cancellation_as_error
from soak.report import NOT_CHECKED, Report

END = 50 * 60


def test_any_changed_truncated_or_foreign_payload_is_corrupt() -> None:
    payloads = Payloads("orders", 32)
    good = payloads.encode(7)
    assert payloads.decode(good) == 7
    changed = [good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :] for at in range(32)]
    for bad in [*changed, *(good[:at] for at in range(32)), good + b"x", None, Payloads("jobs", 32).encode(7)]:
        with pytest.raises(AssertionError, match="corrupt"):
            payloads.decode(bad)


def test_a_stream_may_hold_expiring_and_unacknowledged_messages() -> None:
    check_stored([1, 3, 4, 5, 6], range(3, 6), sent=6)


@pytest.mark.parametrize("at", range(6))
def test_a_fault_anywhere_in_a_stream_is_found(at: int) -> None:
    good = [1, 2, 3, 4, 5, 6]
    swapped = good.copy()
    swapped[at - 1], swapped[at] = good[at], good[at - 1]
    for bad in (good[:at] + good[at + 1 :], good[:at], good[at + 1 :], good[: at + 1] + good[at:], swapped, [*good, 7]):
        with pytest.raises(AssertionError):
            check_stored(bad, good, sent=6)


def deliver(numbers: list[int], keys: int | None) -> Deliveries:
    deliveries = Deliveries(keys)
    for number in numbers:
        deliveries.receive(number)
        deliveries.settle(number)
    return deliveries


@pytest.mark.parametrize("seed", range(20))
def test_keys_may_interleave_and_repeat_but_not_overtake_or_vanish(seed: int) -> None:
    draw = random.Random(seed)
    queues = [iter(range(first, 41, 4)) for first in range(1, 5)]
    good = [next(queue) for queue in draw.sample(queues * 10, 40)]
    victim = draw.randint(1, 36)
    repeated = deliver([*good, victim], 4)
    assert (repeated.floor, repeated.repeats) == (40, 1)
    lost = [it for it in good if it != victim]
    assert deliver(lost, None).floor == victim - 1
    for bad in (lost, [*lost, victim]):
        with pytest.raises(AssertionError, match=f"before {victim} was settled"):
            deliver(bad, 4)


def test_a_postponed_message_holds_its_key() -> None:
    deliveries = Deliveries(keys=1)
    deliveries.receive(1)
    with pytest.raises(AssertionError):
        deliveries.receive(2)


def test_a_cause_must_match_in_name_labels_and_time() -> None:
    own = {"account": "cache"}
    history = [Disruption("fill", [Effect("Refused", 50, own)], 100, 200), Disruption("renew", [], 0, 1000)]
    good = [Symptom("Refused", time, own | {"pod": "main-0"}) for time in (100, 250)]
    assert check_causes(good, history) == "Refused (fill)"
    for name, time, labels in [("Refused", 99, own), ("Refused", 251, own), ("Other", 150, own), ("Refused", 150, {"account": "shop"})]:
        with pytest.raises(AssertionError, match="no cause"):
            check_causes([*good, Symptom(name, time, labels)], history)


def test_a_handover_explains_only_its_own_streams_errors_soon_after_a_restart() -> None:
    log = "[1] 1970/01/01 00:10:00.000000 [INF] handing over stream leadership account=A stream=KV_stock "
    balance = log + 'reason="this server leads more than its share"'
    [handover] = rebalancings([balance, log + 'reason="another"'], 540, 10)
    errors = [(600.1, "stock"), (610, "stock"), (599, "stock"), (612, "stock"), (600.1, "orders")]
    assert [it for it in errors if handover.explains(Symptom("ClientError", it[0], {"workload": it[1]}))] == errors[:2]
    assert not rebalancings([balance], 400, 10)


def test_a_failed_proof_is_found_behind_a_successful_attempt() -> None:
    good = ["backup 1 is incomplete: cannot connect to the server", "ORDERS: 5 messages restored and compared"]
    check_proofs(good)
    with pytest.raises(AssertionError, match="message 3 differs"):
        check_proofs(["ORDERS: 5 messages backed up\nbackup 2 does not restore: message 3 differs", *good])


def sampled(shape: Callable[[int], float]) -> Series:
    return [(time, shape(time)) for time in range(0, END + 1, 10)]


@pytest.mark.parametrize(
    "shape",
    [lambda _: 100, lambda time: min(time, 600), lambda time: time % 700 / 5, lambda time: 500 * (time in (700, END))],
    ids=["flat", "warm-up", "sawtooth", "spikes"],
)
def test_a_leak_in_one_broker_is_found_under_any_level_shape(shape: Callable[[int], float]) -> None:
    lines = {"main-0": sampled(shape), "replaced": [(-10.0, 1.0)]}
    assert "main-0" in check_level(lines, 0, END, 8)
    with pytest.raises(AssertionError, match="tolerance"):
        check_level(lines | {"main-1": sampled(lambda time: shape(time) + time / 120)}, 0, END, 8)


def test_missing_samples_are_not_level() -> None:
    flat = sampled(lambda _: 1)
    for bad in (flat[:10], flat[:-20], flat[100:], flat[:150] + flat[170:]):
        with pytest.raises(AssertionError, match="no sample"):
            check_level({"main-0": flat, "main-1": bad}, 0, END, 8)
    with pytest.raises(AssertionError, match="nothing was measured"):
        check_level({}, 0, END, 8)


def test_a_recent_restart_allows_no_verdict_which_fails_a_full_run() -> None:
    check = partial(check_level, {"main-0": sampled(lambda _: 1)}, END - 39 * 60, END, 8)
    with pytest.raises(NotChecked):
        check()
    short, full = Report([], optional=["level"]), Report(["level"])
    for report in (short, full):
        assert not report.check("level", check)
        assert report.verdicts["level"][0] == NOT_CHECKED
    assert short.passed and not full.passed


def test_a_report_fails_with_an_omitted_or_failed_check() -> None:
    report = Report(["restore"], optional=["level"])
    outcomes = [report.passed]
    report.check("restore", lambda: "done")
    outcomes.append(report.passed)
    report.check("level", lambda: check_level({}, 0, END, 8))
    assert [*outcomes, report.passed] == [False, True, False]


def test_retries_hide_no_loss_corruption_or_refusal() -> None:
    errors = nats.js.errors
    assert all(map(is_transient, [nats.errors.TimeoutError(), errors.NoStreamResponseError(), errors.ServiceUnavailableError()]))
    faults = [AssertionError(), errors.ObjectNotFoundError(), errors.DigestMismatchError()]
    faults += [errors.ServerError(code=500, err_code=10028), errors.ServiceUnavailableError(code=503, err_code=10023)]
    assert not any(map(is_transient, faults))


@pytest.mark.parametrize(("is_stray", "expected"), [(True, ConnectionError), (False, asyncio.CancelledError)])
def test_only_a_stray_cancellation_becomes_a_client_error(is_stray: bool, expected: type[BaseException]) -> None:
    async def request() -> None:
        reply, task = asyncio.Future[None](), asyncio.current_task()
        assert task
        (reply if is_stray else task).cancel()
        with stray_cancellation_as_error():
            await reply

    with pytest.raises(expected):
        asyncio.run(request())
